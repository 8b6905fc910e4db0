"""A real API server of Kubernetes with its controllers, in the network of the calling thread."""

from __future__ import annotations

import json
import os
import secrets
import signal
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.cli.local import WAIT_S, wait_until
from tests.containers.image import ROOT
from tests.containers.runtime import HOST

TOOLS = ("etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "helm")
PORT = 6443
CONTROLLERS = (
    "statefulset,job,cronjob,disruption,garbagecollector,serviceaccount,root-ca-cert-publisher,"
    "pvc-protection,endpointslice"
)


class ControlPlane:
    """Access as the administrator: by requests, and by scripts with kubectl, helm and eraft."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.ca = path / "pki/apiserver.crt"
        self.token = secrets.token_hex(8)
        self.config = path / "kubeconfig"
        self.shell = path / "shell"
        """The working directory of scripts, which is like the root of the repository."""
        self.shell.mkdir()
        (self.shell / "deploy").symlink_to(ROOT / "deploy")
        self._script: subprocess.Popen[str] | None = None
        self._is_broken = False

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Return the answer to a request, None if the object is not there."""
        context = ssl.create_default_context(cafile=self.ca)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        connection = HTTPSConnection(HOST, PORT, timeout=WAIT_S, context=context)
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read()
        finally:
            connection.close()
        assert response.status < 300 or response.status == 404, text
        return None if response.status == 404 else json.loads(text)

    def run(self, script: str) -> tuple[int, str]:
        """Run a script; return its exit status and output."""
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        assert not self._is_broken
        self._script = subprocess.Popen(
            ["bash", "-eo", "pipefail", "-c", script],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env={"PATH": path, "KUBECONFIG": str(self.config), "HOME": str(self.path)},
            cwd=self.shell,
            text=True,
            process_group=0,
        )
        output, _ = self._script.communicate(timeout=6 * WAIT_S)
        return self._script.returncode, output

    def give_up(self) -> None:
        """End the script that runs, and refuse further ones: they would wait for pods in vain."""
        self._is_broken = True
        if self._script is not None and self._script.returncode is None:
            os.killpg(self._script.pid, signal.SIGKILL)

    def do(self, script: str) -> str:
        """Run a script that must succeed."""
        status, output = self.run(script)
        assert status == 0, output
        return output

    def serves(self) -> bool:
        with suppress(OSError, AssertionError):
            return self.ask("GET", "/api/v1/namespaces/default") is not None
        return False

    def write_files(self) -> None:
        key = ec.generate_private_key(ec.SECP256R1())
        form = serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL
        (self.path / "key").write_bytes(key.private_bytes(*form, serialization.NoEncryption()))
        (self.path / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        server = {"server": f"https://{HOST}:{PORT}", "certificate-authority": str(self.ca)}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.config.touch(0o600)
        self.config.write_text(json.dumps(config))


@contextmanager
def started(path: Path) -> Iterator[ControlPlane]:
    """Yield a control plane that admits only pods of the security standard `restricted`."""
    path.mkdir()
    plane = ControlPlane(path)
    plane.write_files()
    with ExitStack() as stack:

        def start(program: str, **flags: object) -> None:
            words = [f"--{name.replace('_', '-')}={value}" for name, value in flags.items()]
            with (path / f"{program}.log").open("w") as log:
                process = subprocess.Popen([program, *words], stdout=log, stderr=log)
            stack.callback(process.wait)
            stack.callback(process.kill)

        start("etcd", data_dir=path / "etcd", unsafe_no_fsync="true")
        start(
            "kube-apiserver",
            etcd_servers="http://127.0.0.1:2379",
            advertise_address=HOST,
            cert_dir=plane.ca.parent,
            token_auth_file=path / "tokens",
            authorization_mode="RBAC",
            service_account_issuer="https://kubernetes.default.svc",
            service_account_key_file=path / "key",
            service_account_signing_key_file=path / "key",
            service_cluster_ip_range="10.96.0.0/24",
        )
        wait_until(plane.serves, "the API server serves")
        start(
            "kube-controller-manager",
            kubeconfig=plane.config,
            controllers=CONTROLLERS,
            root_ca_file=plane.ca,
            leader_elect="false",
            secure_port=0,
        )
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        plane.ask("PATCH", "/api/v1/namespaces/default", {"metadata": {"labels": labels}})
        yield plane
