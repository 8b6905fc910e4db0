"""The init container of each pod: writes the zone of its Kubernetes node into a settings file."""

import json
import os
import ssl
from http.client import HTTPSConnection
from pathlib import Path

node, label = os.environ["NODE"], os.environ["LABEL"]
account = Path("/etc/eraft/token")
context = ssl.create_default_context(cafile=account / "ca.crt")
context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # older clusters' certificates lack key identifiers
host, port = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
api = HTTPSConnection(host, port, timeout=10, context=context)
login = {"Authorization": "Bearer " + (account / "token").read_text()}
api.request("GET", f"/api/v1/nodes/{node}", headers=login)
response = api.getresponse()
if response.status != 200:
    raise SystemExit(f"the zone of {node} cannot be read: {response.read().decode()}")
zone = json.load(response)["metadata"].get("labels", {}).get(label, "")
Path("/etc/eraft/zone/zone.toml").write_text(f"zone = {json.dumps(zone)}\n")
print(f"{node} is in zone {zone}" if zone else f"{node} has no label {label}")
