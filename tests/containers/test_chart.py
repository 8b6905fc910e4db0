"""The Helm chart with a real control plane, by the commands of docs/deploy/kubernetes.md."""

import json
import re
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

import eraft
from tests.chaos.faults import both_ways
from tests.chaos.namespaces import Network
from tests.chaos.privileges import MISSING
from tests.cli.local import wait_until
from tests.containers import control_plane
from tests.containers import kubelet as kubelets
from tests.containers.image import ROOT
from tests.containers.kubelet import API, DOMAIN, Kubelet
from tests.containers.runtime import HOST, Container, Mount, Runtime, Spec
from tests.containers.tools import need
from tests.deploy.manual import HELM_INSTALL, SECRETS
from tests.net.tls.company import Company

pytestmark = pytest.mark.slow


CHART = ROOT / "deploy/chart"
UPGRADE = "helm upgrade eraft deploy/chart --reuse-values --wait --set "
ARCHIVE = "insecure=true,archive.url=s3://bucket/prod"
CLAIM = """kubectl create -f - <<END
{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"},
 "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}
END
"""


def helm(*words: str) -> subprocess.CompletedProcess[str]:
    need("helm")
    return subprocess.run(["helm", *words, CHART], capture_output=True, text=True, check=False)


def rendered(values: str, *flags: str) -> str:
    done = helm("template", "eraft", "--set", values, *flags)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.parametrize(
    "values",
    [
        "insecure=true,zones.enabled=false,onePodPerNode=true,nodes=2,serviceMonitor.enabled=true",
        "tls.secretName=a,password.secretName=b,serviceMonitor.enabled=true,backup.claimName=c",
        "insecure=true,archive.url=s3://bucket/prod,archive.secretName=s3",
        "tls.secretName=a,password.secretName=b,clientTls.secretName=c",
    ],
)
@pytest.mark.containers
def test_it_passes_the_linter(values: str) -> None:
    done = helm("lint", "--strict", "--set", values)
    assert done.returncode == 0, done.stdout


@pytest.mark.parametrize(
    ("values", "error"),
    [
        ("replicas=3", "set tls.secretName and password.secretName"),
        ("tls.secretName=a", "set tls.secretName and password.secretName"),
        ("insecure=true,clientTls.secretName=a", "needs tls.secretName"),
        ("insecure=true,mode=single", "mode"),
        ("insecure=true,archive.url=/archive", "url"),
        (
            f"{ARCHIVE},archive.serviceAccount.annotations.a=b",
            "needs archive.serviceAccount.create",
        ),
        (f"{ARCHIVE},archive.volumeMounts[0].name=a", "mountPath"),
        ("insecure=true,replica=5", "replica"),
        ("insecure=true,backup.restore=a", "backup.restore needs backup.claimName"),
    ],
)
@pytest.mark.containers
def test_unsafe_and_misspelt_values_are_refused(values: str, error: str) -> None:
    done = helm("template", "--set", values)
    assert (done.returncode, error in done.stderr) == (1, True), done.stderr


@pytest.mark.containers
def test_large_numbers_stay_as_they_are_written(tmp_path: Path) -> None:
    values = tmp_path / "values.yaml"
    values.write_text("image: {tag: 20260101}\nsettings: {cache_bytes: 67108864}")
    text = helm("template", "--set", "insecure=true", "-f", str(values)).stdout
    assert '"eraft:20260101"' in text
    assert '"67108864"' in text


@pytest.mark.parametrize("mode", ["standalone", "cluster", ""])
@pytest.mark.containers
def test_the_pods_get_a_mode_only_if_the_values_name_one(mode: str) -> None:
    text = rendered("insecure=true" + (mode and f",mode={mode}"))
    assert f'{{name: ERAFT_MODE, value: "{mode}"}}' in text


@pytest.mark.containers
def test_jobs_and_the_archiver_get_only_their_own_key() -> None:
    text = rendered(f"{ARCHIVE},tls.secretName=a,backup.claimName=c,backup.restore=b")
    pods = [it for it in text.split("\n---\n") if re.search("component: (job|archiver)", it)]
    files = [re.findall(r"\{key: (\S+),", it) for it in pods]
    assert files == [["ca.crt", "eraft-jobs.crt", "eraft-jobs.key"]] * 4


@pytest.mark.containers
def test_the_archiver_gets_its_store_and_is_no_machine() -> None:
    values = "insecure=true,archive.url=s3://bucket/prod,archive.secretName=s3"
    text = helm("template", "--set", values, "--show-only", "templates/archiver.yaml").stdout
    assert '"archive","run","s3://bucket/prod","--keep=7d","--spool=/spool"]' in text
    assert 'secretRef: {name: "s3"}' in text and "component: machine" not in text


@pytest.mark.parametrize(
    ("values", "name", "is_created"),
    [
        ("archive.serviceAccount=null", None, False),
        ("archive.serviceAccount.name=ours", "ours", False),
        ("archive.serviceAccount.create=true", "eraft-archiver", True),
        ("archive.serviceAccount.create=true,archive.serviceAccount.name=ours", "ours", True),
    ],
)
@pytest.mark.containers
def test_only_the_archiver_gets_its_service_account(values: str, name, is_created: bool) -> None:
    values += ",archive.serviceAccount.annotations.role=writer" * is_created
    text = rendered(f"{ARCHIVE},backup.claimName=c,zones.enabled=false,{values}")
    assert re.findall('serviceAccountName: "(.*)"', text) == [name] * bool(name)
    created = re.findall(r'kind: ServiceAccount\nmetadata:\n  name: "(.*)"', text)
    assert created == [name] * is_created
    assert ('annotations: {"role":"writer"}' in text) == is_created


@pytest.mark.parametrize("volume", ["store", "spool"])
@pytest.mark.containers
def test_the_archiver_gets_further_volumes(volume: str) -> None:
    values = (
        "insecure=true,archive.url=/store/prod",
        f"archive.volumes[0].name={volume},archive.volumes[0].persistentVolumeClaim.claimName=c",
        f"archive.volumeMounts[0].name={volume},archive.volumeMounts[0].mountPath=/store",
    )
    text = rendered(",".join(values), "--show-only", "templates/archiver.yaml")
    mounts, volumes = text.split("volumeMounts:")[1].split("volumes:")
    assert f'- {{"mountPath":"/store","name":"{volume}"}}' in mounts
    assert f'- {{"name":"{volume}","persistentVolumeClaim":{{"claimName":"c"}}}}' in volumes
    assert ("emptyDir" in volumes) == (volume != "spool")


@pytest.mark.parametrize("verifies", ["true", "false"])
@pytest.mark.containers
def test_a_companys_secret_needs_a_ca_only_to_verify_clients(verifies: str) -> None:
    values = "insecure=true,tls.secretName=a,clientTls.secretName=b,settings.tls_client_certs="
    text = helm("template", "--set", values + verifies).stdout
    assert "ERAFT_CLIENT_TLS_CERT" in text
    assert ("ERAFT_CLIENT_TLS_CA" in text) == (verifies == "true")


def test_it_has_the_version_of_eraft() -> None:
    versions = re.findall(r"^(?:appV|v)ersion: (.*)", (CHART / "Chart.yaml").read_text(), re.M)
    assert versions == [eraft.__version__] * 2


@pytest.fixture
def plane(tmp_path: Path) -> Iterator[control_plane.ControlPlane]:
    """A control plane whose pods never run."""
    if MISSING:
        pytest.skip(f"a control plane needs {', '.join(MISSING)}")
    need(*control_plane.TOOLS)
    network = Network((), subnet=HOST.rpartition(".")[0])
    with network, control_plane.started(tmp_path / "plane") as plane:
        yield plane


@pytest.mark.containers
def test_a_release_keeps_its_mode_and_is_told_of_a_missing_key(plane) -> None:
    def mode_after(script: str) -> str:
        plane.do(script)
        found = plane.ask("GET", "/apis/apps/v1/namespaces/default/statefulsets/eraft")
        variables = found["spec"]["template"]["spec"]["containers"][0]["env"]
        return next(it.get("value", "") for it in variables if it["name"] == "ERAFT_MODE")

    install = "helm install eraft deploy/chart --set insecure=true"
    upgrade = install.replace("install", "upgrade")
    assert mode_after(install) == ""
    assert "cannot be changed" in plane.run(f"{upgrade},mode=cluster")[1]
    assert mode_after(f"helm uninstall eraft; {install},mode=cluster") == "cluster"
    assert mode_after(f"{upgrade} --reuse-values") == mode_after(upgrade) == "cluster"
    assert "cannot be changed" in plane.run(f"{upgrade},mode=standalone")[1]
    # The first charts had no such annotation.
    assert mode_after(f"kubectl annotate statefulset eraft eraft/mode-; {upgrade}") == "cluster"

    plane.do("kubectl create secret generic old --from-literal=ca.crt=a")
    assert "old lacks eraft-jobs.crt" in plane.run(f"{upgrade},tls.secretName=old")[1]
    plane.do(f"{SECRETS}{upgrade},tls.secretName=eraft-tls")


@pytest.fixture
def kubelet(runtime: Runtime, tmp_path: Path) -> Iterator[Kubelet]:
    need(*control_plane.TOOLS)
    with (
        control_plane.started(tmp_path / "plane") as plane,
        kubelets.running(plane, runtime) as kubelet,
    ):
        yield kubelet


def application(kubelet: Kubelet, mode: str, *count: str) -> Container:
    """Start a client that knows only the name of the service."""
    runtime, name = kubelet.runtime, f"eraft.{DOMAIN}"
    (port,) = kubelet.plane.ask("GET", f"{API}/services/eraft")["spec"]["ports"]
    runtime.resolve(name, kubelet.pods["eraft-0"].address)
    url = f"rediss://default:a%20long%20password@{name}:{port['port']}?ssl_ca_certs=/run/ca.crt"
    mounts = [
        Mount(Path(__file__).with_name("application.py"), "/run/application.py", True),
        Mount(kubelet.plane.shell / "certs/ca.crt", "/run/ca.crt", True),
    ]
    command = ["python3", "/run/application.py", mode, url, *count]
    return runtime.start(Spec("application", runtime.new_host(), command, mounts=mounts))


def machines(kubelet: Kubelet) -> dict[str, dict]:
    rows = json.loads(kubelet.pods["eraft-0"].do("eraft", "machine", "list", "--json"))
    return {row["machine"]: row for row in rows}


def wait_until_served_by(kubelet: Kubelet, *names: str) -> None:
    """Wait until the Service has exactly these ready endpoints, which kube-proxy would use."""
    url = "/apis/discovery.k8s.io/v1/endpointslices?labelSelector=kubernetes.io/service-name=eraft"

    def ready() -> set[tuple[str, int]]:
        return {
            (endpoint["addresses"][0], it["ports"][0]["port"])
            for it in kubelet.plane.ask("GET", url)["items"]
            for endpoint in it["endpoints"] or ()
            if endpoint["conditions"]["ready"]
        }

    wanted = {(kubelet.pods[it].address, 7379) for it in names}
    wait_until(lambda: ready() == wanted, f"the Service leads to {names}")


def wait_until_sound(kubelet: Kubelet) -> None:
    def is_sound() -> bool:
        done = kubelet.pods["eraft-0"].run("eraft", "status")
        print((done.stdout + done.stderr).decode())  # so that a failure shows the problem
        return done.returncode == 0 and b"!!" not in done.stdout

    wait_until(is_sound, "the cluster has no problem")


@pytest.mark.containers
def test_the_pods_show_clients_a_companys_secret(kubelet: Kubelet, tmp_path: Path) -> None:
    plane, company = kubelet.plane, Company(tmp_path / "company")
    company.issue(host=f"eraft.{DOMAIN}")
    plane.do(f"kubectl create secret tls company --cert={company.cert} --key={company.key}")
    plane.do(SECRETS + HELM_INSTALL.rstrip() + " --set clientTls.secretName=company")
    plane.do(f"cp {company.ca} certs/ca.crt")  # the only CA that the application gets
    writer = application(kubelet, "standalone")
    wait_until(lambda: "." * 10 in writer.output(), "the application writes")
    assert writer.stop(signal.SIGTERM) == 0, writer.output()
    login = "eraft", "--password-file", "/etc/eraft/password/password"
    kubelet.pods["eraft-0"].do(*login, "bench", "--ops", "set", "--requests", "100")


@pytest.mark.containers
def test_a_pod_sees_only_its_own_key_and_gets_its_renewal(kubelet: Kubelet) -> None:
    kubelet.plane.do(SECRETS + HELM_INSTALL)
    pod = kubelet.pods["eraft-1"]
    assert pod.do("find", "/etc/eraft", "-name", "*.key").split() == ["/etc/eraft/tls/eraft-1.key"]
    files = "$(printf -- '--from-file=%s ' certs/ca.crt certs/eraft-*)"
    kubelet.plane.do(
        "eraft certs --cluster-id eraft --dir certs\n"
        f"kubectl create secret generic eraft-tls {files} --dry-run=client -o json"
        " | kubectl replace -f -"
    )
    wait_until(lambda: "loaded a new certificate" in pod.output(), "the pod has the renewed files")


@pytest.mark.parametrize("mode", ["standalone", "cluster"])
@pytest.mark.containers
def test_no_write_is_lost_in_the_life_of_a_release(kubelet: Kubelet, mode: str) -> None:
    install = HELM_INSTALL.rstrip() + (" --set mode=cluster" if mode == "cluster" else "")
    plane, pods = kubelet.plane, kubelet.pods
    plane.do(SECRETS + install)
    assert [it["zone"] for it in machines(kubelet).values()] == ["a", "b", "c"]
    wait_until_sound(kubelet)
    plain = ["redis-cli", "-p", "7379", "--tls", "--cacert", "/etc/eraft/tls/ca.crt", "PING"]
    assert "NOAUTH" in pods["eraft-1"].do(*plain)  # at loopback, as for `kubectl port-forward`

    assert plane.ask("GET", f"{API}/services/eraft")["spec"]["sessionAffinity"] == "ClientIP"
    # The Service leaves out a pod that is cut off from the others, and only that one.
    network = kubelet.runtime.network
    hosts = {address: host for host, address in network.addresses.items()}
    first, *others = (hosts[pods[f"eraft-{it}"].address] for it in range(3))
    wait_until_served_by(kubelet, "eraft-0", "eraft-1", "eraft-2")
    network.cut(both_ways(first, others))
    wait_until_served_by(kubelet, "eraft-1", "eraft-2")
    network.heal()
    wait_until_served_by(kubelet, "eraft-0", "eraft-1", "eraft-2")
    wait_until_sound(kubelet)

    writer = application(kubelet, mode)

    def writes_continue() -> None:
        # No kube-proxy runs here that would lead the service's name to the pods' new addresses.
        kubelet.runtime.resolve(f"eraft.{DOMAIN}", pods["eraft-0"].address)
        before = writer.output().count(".")
        wait_until(lambda: writer.output().count(".") > before + 50, "the application writes")

    # A rolling upgrade, which waits only for readiness.
    writes_continue()
    old = dict(pods)
    plane.do(
        CLAIM + UPGRADE + "image.tag=next,settings.cache_bytes=67108864,backup.claimName=backups"
    )
    assert all(it.status == 0 and pods[name].address != it.address for name, it in old.items())
    status = json.loads(pods["eraft-0"].do("eraft", "status", "--json"))
    assert {it["stats"]["cache_limit_bytes"] for it in status["nodes"]} == {67108864}
    writes_continue()

    # A lost volume.
    plane.do("kubectl delete pvc data-eraft-0 --wait=false; kubectl delete pod eraft-0")
    advice = b"eraft machine replace eraft-0"
    wait_until(
        lambda: advice in pods["eraft-0"].run("eraft", "ready").stdout, "it says why it waits"
    )
    assert "eraft-0 is not ready, so a restart" in plane.run(UPGRADE + "image.tag=later")[1]
    pods["eraft-1"].do(*advice.decode().split())
    plane.do("kubectl wait --for=condition=Ready pod/eraft-0 --timeout=60s")
    writes_continue()

    # A fourth pod comes and goes, and no other one restarts for that.
    old = dict(pods)
    plane.do(UPGRADE + "replicas=4")
    assert machines(kubelet)["eraft-3"]["replicas"] > 0
    writes_continue()
    plane.do(UPGRADE + "replicas=3")
    assert "eraft-3" not in machines(kubelet)
    assert all(it.status is None for it in old.values())
    wait_until_sound(kubelet)
    assert "data-eraft-3 is that of an earlier pod" in plane.run(UPGRADE + "replicas=4")[1]
    plane.do("kubectl delete pvc data-eraft-3; " + UPGRADE + "replicas=4")
    plane.do("helm rollback eraft --wait")
    assert "eraft-3" not in machines(kubelet)
    assert "cannot be changed" in plane.run(UPGRADE + "nodes=2")[1]
    writes_continue()
    assert writer.stop(signal.SIGTERM) == 0, writer.output()
    count = writer.output().split()[-1]

    # A backup of the CronJob, and a new release from it, with two nodes in each pod.
    plane.do("kubectl create job now --from=cronjob/eraft-backup")
    plane.do("kubectl wait --for=condition=Complete job/now --timeout=60s")
    (job,) = (it for name, it in pods.items() if name.startswith("now-"))
    name = job.output().partition(":")[0].removeprefix("/backups/")
    plane.do("helm uninstall eraft --wait; kubectl delete pvc -l app.kubernetes.io/instance=eraft")
    plane.do(f"{install} --set nodes=2,backup.claimName=backups,backup.restore={name}")
    assert [len(it["nodes"]) for it in machines(kubelet).values()] == [2, 2, 2]
    reader = application(kubelet, mode, count)
    assert reader.wait() == 0, reader.output()
