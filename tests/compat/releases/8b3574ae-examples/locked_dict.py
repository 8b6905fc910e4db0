import sys
import time

from eraft.objects import Dict, Lock, Member

PEERS = {1: "127.0.0.1:7001", 2: "127.0.0.1:7002", 3: "127.0.0.1:7003"}
node_id = int(sys.argv[1])

with Member(node_id, PEERS, f"./n{node_id}") as member:
    counts = Dict[str, int](member, "counts")
    member.ready()
    while True:
        with Lock(member, "counts").hold():
            counts["visits"] = visits = counts.get("visits", 0) + 1
        print(visits, flush=True)
        time.sleep(1)
