"""A scheduler, kubelet and name service for the pods of a control plane.

It does what the chart asks for: init containers, sidecars, variables, volumes, renewed Secrets,
users, probes and graceful deletion.
It does not enforce limits of resources, and places pods by their numbers.
"""

from __future__ import annotations

import base64
import os
import re
import ssl
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from datetime import UTC, datetime
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any

from tests.containers.control_plane import PORT, ControlPlane
from tests.containers.runtime import HOST, Container, Mount, Runtime, Spec

API = "/api/v1/namespaces/default"
DOMAIN = "default.svc.cluster.local"
ZONES = ("a", "b", "c", "a")
"""Of the Kubernetes nodes."""
POLL_S = 0.25
"""Probes are as frequent, so that a rollout goes on at the first moment that the pod allows."""
RENEW_S = 2.0
"""How often the volumes of Secrets are brought up to date."""

Object = dict[str, Any]


class Kubelet:
    """Runs each pod in a thread."""

    def __init__(self, plane: ControlPlane, runtime: Runtime, memory: Path) -> None:
        self.plane = plane
        self.runtime = runtime
        self.memory = memory
        """A directory in a tmpfs, for the volumes that Kubernetes keeps in one."""
        self.pods: dict[str, Container] = {}
        """The main container of the last pod with each name."""
        self.listed: dict[str, Object] = {}
        """By uid."""
        self.ending = threading.Event()
        for number, zone in enumerate(ZONES):
            metadata = {"name": f"node{number}", "labels": {"topology.kubernetes.io/zone": zone}}
            plane.ask("POST", "/api/v1/nodes", {"metadata": metadata})

    def watch(self) -> None:
        """Run until `ending`; raise the error of any pod."""
        begun: dict[str, Future[None]] = {}
        with ThreadPoolExecutor(32) as threads:
            try:
                while not self.ending.wait(POLL_S):
                    pods = self.plane.ask("GET", f"{API}/pods")["items"]
                    self.listed = {it["metadata"]["uid"]: it for it in pods}
                    for uid in self.listed.keys() - begun.keys():
                        begun[uid] = threads.submit(Pod(self, self.listed[uid]).run)
                    for future in filter(Future.done, begun.values()):
                        future.result()
            finally:
                self.ending.set()
                self.plane.give_up()


class Pod:
    """The life of one pod."""

    def __init__(self, kubelet: Kubelet, pod: Object) -> None:
        self._kubelet, self._plane, self._runtime = kubelet, kubelet.plane, kubelet.runtime
        self._pod, self._spec = pod, pod["spec"]
        self._name, self._uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        self._url = f"{API}/pods/{self._name}"
        self._host = self._runtime.new_host()
        self._volumes: dict[str, Path] = {}
        self._sidecars: list[Container] = []
        self._renew_s = 0.0

    def run(self) -> None:
        number = self._pod["metadata"]["labels"].get("apps.kubernetes.io/pod-index", 0)
        self._spec["nodeName"] = node = f"node{int(number) % len(ZONES)}"
        binding = {"metadata": {"name": self._name}, "target": {"name": node}}
        self._plane.ask("POST", f"{self._url}/binding", binding)
        self._volumes = {it["name"]: self._volume(it) for it in self._spec.get("volumes", ())}
        for described in self._spec.get("initContainers", ()):
            init = self._start(described)
            assert init.wait() == 0, init.output()
        described, *others = self._spec["containers"]
        container = self._start(described)
        self._sidecars = [self._start(it) for it in others]
        self._kubelet.pods[self._name] = container
        if self._spec["restartPolicy"] == "Always":
            self._serve(container, described)
        else:
            self._work(container)
        if not self._kubelet.ending.is_set():
            options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self._uid}}
            with suppress(AssertionError):  # it is gone, and its successor has the name
                self._plane.ask("DELETE", self._url, options)

    def _stays(self) -> bool:
        """Wait a moment; return whether the pod is still wanted."""
        if self._kubelet.ending.wait(POLL_S):
            return False
        pod = self._kubelet.listed.get(self._uid)
        return pod is not None and "deletionTimestamp" not in pod["metadata"]

    def _serve(self, container: Container, described: Object) -> None:
        service = self._plane.ask("GET", f"{API}/services/{self._spec['subdomain']}")
        assert service["spec"]["publishNotReadyAddresses"]
        name = f"{self._spec['hostname']}.{self._spec['subdomain']}.{DOMAIN}"
        self._runtime.resolve(name, container.address)
        probe, was_ready, ready_until_s = described["readinessProbe"], None, 0.0
        patience_s = probe["failureThreshold"] * probe["periodSeconds"]
        while self._stays():
            for it in (container, *self._sidecars):
                assert it.status is None, it.output()
            self._renew_secrets()
            if _is_ready(container, described):
                ready_until_s = time.monotonic() + patience_s
            if (is_ready := time.monotonic() < ready_until_s) != was_ready:
                self._report("Running", was_ready := is_ready)
        if not self._kubelet.ending.is_set():
            for it in (container, *self._sidecars):
                assert it.stop() == 0, it.output()
            self._runtime.resolve(name, "")

    def _work(self, container: Container) -> None:
        while container.status is None and self._stays():
            pass
        self._report("Failed" if container.stop() else "Succeeded", False)
        while self._stays():
            pass

    def _report(self, phase: str, is_ready: bool) -> None:
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}
        address = self._runtime.network.addresses[self._host]
        status = {"phase": phase, "conditions": [ready], "podIP": address}
        status["podIPs"] = [{"ip": address}]
        self._plane.ask("PATCH", f"{self._url}/status", {"status": status})

    def _start(self, described: Object) -> Container:
        assert described["securityContext"]["readOnlyRootFilesystem"]
        variables = self._variables(described)
        mounts = [
            Mount(self._volumes[it["name"]], it["mountPath"], it.get("readOnly", False))
            for it in described.get("volumeMounts", ())
        ]
        command, arguments = (
            [_expanded(it, variables) for it in described.get(key, ())]
            for key in ("command", "args")
        )
        user = "{runAsUser}:{runAsGroup}".format(**self._spec["securityContext"])
        spec = Spec(self._name, self._host, command, arguments, variables, mounts, user)
        return self._runtime.start(spec)

    def _variables(self, described: Object) -> dict[str, str]:
        found = {"KUBERNETES_SERVICE_HOST": HOST, "KUBERNETES_SERVICE_PORT": str(PORT)}
        for source in described.get("envFrom", ()):
            found |= self._data("configmaps", source["configMapRef"]["name"])
        for variable in described.get("env", ()):
            if "valueFrom" in variable:
                part, key = variable["valueFrom"]["fieldRef"]["fieldPath"].split(".")
                found[variable["name"]] = self._pod[part][key]
            else:
                found[variable["name"]] = _expanded(variable.get("value", ""), found)
        return found

    def _data(self, kind: str, name: str) -> dict[str, str]:
        while (found := self._plane.ask("GET", f"{API}/{kind}/{name}")) is None:
            assert self._stays(), f"{name} is not among the {kind}"
        return found["data"]

    def _volume(self, volume: Object) -> Path:
        group = self._spec["securityContext"]["fsGroup"]
        if claim := volume.get("persistentVolumeClaim"):
            found = self._plane.ask("GET", f"{API}/persistentvolumeclaims/{claim['claimName']}")
            path = self._runtime.path / found["metadata"]["uid"]
            (path / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
        else:
            path = Path(tempfile.mkdtemp(dir=self._kubelet.memory))
        os.chown(path, 0, group)
        path.chmod(0o2775)
        self._fill(path, volume)
        return path

    def _renew_secrets(self) -> None:
        if time.monotonic() >= self._renew_s:
            self._renew_s = time.monotonic() + RENEW_S
            for volume in self._spec["volumes"]:
                if "secret" in volume:
                    self._fill(self._volumes[volume["name"]], volume)

    def _fill(self, path: Path, volume: Object) -> None:
        for name, content in self._files(volume).items():
            (path / "..new").write_bytes(content)
            (path / "..new").chmod(0o644)
            (path / "..new").replace(path / name)

    def _files(self, volume: Object) -> dict[str, bytes]:
        found = {}
        if secret := volume.get("secret"):
            data = self._data("secrets", secret["secretName"])
            items = secret.get("items") or [{"key": it, "path": it} for it in data]
            found = {it["path"]: base64.b64decode(data[it["key"]]) for it in items}
        for source in volume.get("projected", {}).get("sources", ()):
            if token := source.get("serviceAccountToken"):
                url = f"{API}/serviceaccounts/{self._spec['serviceAccountName']}/token"
                found[token["path"]] = self._plane.ask("POST", url, {})["status"]["token"].encode()
            else:
                data = self._data("configmaps", source["configMap"]["name"])
                found |= {name: text.encode() for name, text in data.items()}
        return found


def _expanded(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$\((\w+)\)", lambda it: variables.get(it[1], it[0]), text)


def _is_ready(container: Container, described: Object) -> bool:
    probe = described["readinessProbe"]
    if "exec" in probe:
        return container.run(*probe["exec"]["command"]).returncode == 0
    get, timeout_s = probe["httpGet"], probe["timeoutSeconds"]
    (port,) = (it["containerPort"] for it in described["ports"] if it["name"] == get["port"])
    connection = HTTPConnection(container.address, port, timeout_s)
    if get["scheme"] == "HTTPS":
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # as the kubelet does
        connection = HTTPSConnection(container.address, port, timeout=timeout_s, context=context)
    with closing(connection), suppress(OSError, HTTPException):
        connection.request("GET", get["path"])
        with connection.getresponse() as response:
            return response.status == 200
    return False


@contextmanager
def running(plane: ControlPlane, runtime: Runtime) -> Iterator[Kubelet]:
    """Run the pods of a control plane meanwhile."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as memory, ThreadPoolExecutor(1) as thread:
        kubelet = Kubelet(plane, runtime, Path(memory))
        watching = thread.submit(kubelet.watch)
        try:
            yield kubelet
        finally:
            kubelet.ending.set()
            watching.result()
