"""The settings for several machines in the docs of b6acc8a, which had no passwords and no TLS."""

import json

import pytest
from redis import Redis
from redis.cluster import RedisCluster

from tests.chaos.machines import connected
from tests.chaos.privileges import real
from tests.cli.local import WAIT_S, wait_until

pytestmark = pytest.mark.system


MACHINES = ("1", "2", "3")
PREPARE = """\
cat > /etc/eraft.toml <<END
data_dir = "/var/lib/eraft"
client = "10.0.0.$N:6379"
peer = "10.0.0.$N:16379"
admin = "$ADMIN:26379"
END
eraft init --data-dir /var/lib/eraft --cluster-id shop --node-id $N \\
      --metaserver 1=10.0.0.1:16379,2=10.0.0.2:16379,3=10.0.0.3:16379
"""
SERVE = "eraft serve --config /etc/eraft.toml"
JOIN = "eraft meta join 1 1 2 3 --node $ADMIN:26379"
OPEN = """\
eraft meta join 2 1 2 3 --node $ADMIN:26379
eraft meta mode cluster --node $ADMIN:26379
eraft meta open --node $ADMIN:26379
"""


@real
@pytest.mark.parametrize("admin", ["10.0.0.$N", "127.0.0.1"])
def test_a_directory_that_b6acc8a_formatted_is_served_with_its_settings(tmp_path, admin):
    with connected(tmp_path, MACHINES) as machines:
        for number in MACHINES:
            machines.do(number, f"N={number}; ADMIN={admin}\n{PREPARE}")
            file = machines.directory(number) / "eraft" / "identity.json"
            identity = json.loads(file.read_text())
            del identity["insecure"]  # b6acc8a did not write it
            file.write_text(json.dumps(identity))
            machines.serve(number, SERVE)
        named = f"N=1; ADMIN={admin}\n"
        wait_until(lambda: machines.run("1", named + JOIN)[0] == 0, "the nodes have registered")
        machines.do("1", named + OPEN)
        with Redis(host="10.0.0.2", socket_timeout=WAIT_S) as node:
            wait_until(lambda: node.cluster("info")["cluster_state"] == "ok", "all is served")
        with RedisCluster(host="10.0.0.2", port=6379, socket_timeout=WAIT_S) as client:
            assert client.set("from", "another machine")
        assert (
            "INSECURE: this directory was created by an eraft without passwords" in machines.logs()
        )
