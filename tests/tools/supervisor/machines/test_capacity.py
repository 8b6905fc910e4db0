"""The number of nodes per machine, from the cgroup files of kernels and containers."""

from __future__ import annotations

from pathlib import Path
from unittest import mock

import pytest

from eraft import limits
from eraft.errors import ConfigError
from eraft.node.options import NodeOptions
from eraft.tools.supervisor.machines import capacity, cgroups

MIB = limits.MIB
V2 = "30 23 0:26 {top} /sys/fs/cgroup rw,nosuid,nodev,noexec,relatime shared:4 - cgroup2 cgroup2 rw"
V1 = "3{n} 28 0:3{n} {top} /sys/fs/cgroup/{names} ro,nosuid master:1{n} - cgroup cgroup rw,{names}"
PID = 17
NONE = "9223372036854771712"
"""What version 1 says if there is no limit."""


def measure(root: Path, allowed: int) -> capacity.Capacity:
    """Return the capacity of a process that may run on so many CPUs."""
    with mock.patch("os.sched_getaffinity", return_value=range(allowed)):
        return capacity.measure(root)


def v1(top: str, *controllers: str) -> list[str]:
    return [V1.format(n=n, top=top, names=names) for n, names in enumerate(controllers, 2)]


def machine(path: Path, own: list[str], mounts: list[str], files: dict[str, str]) -> Path:
    """Make the files of a machine with 16 CPUs and 64 GiB."""
    files = {
        "proc/self/cgroup": "\n".join(own) + "\n",
        "proc/self/mountinfo": "\n".join(["22 1 254:0 / / rw - ext4 /dev/vda rw", *mounts]) + "\n",
        "proc/self/stat": f"{PID} (eraft up) S 1 1",
        "proc/meminfo": "MemTotal:       67108864 kB\nMemFree:        61000000 kB\n",
        **{f"sys/fs/cgroup/{name}": text + "\n" for name, text in files.items()},
    }
    for name, text in files.items():
        (path / name).parent.mkdir(parents=True, exist_ok=True)
        (path / name).write_text(text)
    return path


SLICE = "0::/system.slice/eraft.service"
POD = "/kubepods/burstable/pod1/c1"
CASES = {
    "a machine without limits": (["0::/init.scope"], [V2.format(top="/")], {}, 16, 65536),
    "Docker, version 2, a group of its own": (
        ["0::/"],
        [V2.format(top="/")],
        {"cpu.max": "200000 100000", "memory.max": f"{4096 * MIB}"},
        *(2, 4096),
    ),
    "Docker, version 2, in the groups of the host": (
        ["0::/system.slice/docker-4f.scope"],
        [V2.format(top="/system.slice/docker-4f.scope")],
        {"cpu.max": "150000 100000", "memory.max": "max"},
        *(1, 65536),
    ),
    "Docker, version 1": (
        ["5:memory:/docker/4f", "4:cpu,cpuacct:/docker/4f", "1:name=systemd:/docker/4f"],
        v1("/docker/4f", "cpu,cpuacct", "memory"),
        {
            "cpu,cpuacct/cpu.cfs_quota_us": "400000",
            "cpu,cpuacct/cpu.cfs_period_us": "100000",
            "memory/memory.limit_in_bytes": f"{2048 * MIB}",
        },
        *(4, 2048),
    ),
    "Kubernetes, version 1, with the host's groups mounted and a limit of the pod": (
        [f"5:memory:{POD}", f"4:cpu,cpuacct:{POD}"],
        v1("/", "cpu,cpuacct", "memory"),
        {
            f"cpu,cpuacct{POD}/cpu.cfs_quota_us": "-1",
            f"cpu,cpuacct{POD}/cpu.cfs_period_us": "100000",
            "cpu,cpuacct/kubepods/burstable/pod1/cpu.cfs_quota_us": "50000",
            "cpu,cpuacct/kubepods/burstable/pod1/cpu.cfs_period_us": "100000",
            f"memory{POD}/memory.limit_in_bytes": NONE,
            "memory/kubepods/burstable/memory.limit_in_bytes": f"{8192 * MIB}",
        },
        *(1, 8192),
    ),
    "a service of systemd in a slice with limits": (
        [SLICE],
        [V2.format(top="/")],
        {
            "system.slice/eraft.service/cpu.max": "max 100000",
            "system.slice/eraft.service/memory.high": f"{3072 * MIB}",
            "system.slice/eraft.service/memory.max": f"{4096 * MIB}",
            "system.slice/cpu.max": "300000 100000",
        },
        *(3, 3072),
    ),
    "LXC: the group of the container's systemd is below the container's own": (
        ["0::/.lxc/system.slice/eraft.service"],
        [V2.format(top="/")],
        {"cpu.max": "50000 10000", "memory.max": f"{1024 * MIB}"},
        *(5, 1024),
    ),
    "version 1 beside an empty version 2": (
        ["4:memory:/eraft", "2:cpu:/eraft", "0::/eraft"],
        [*v1("/", "cpu", "memory"), V2.format(top="/").replace("cgroup rw", "cgroup/unified rw")],
        {
            "cpu/eraft/cpu.cfs_quota_us": "200000",
            "cpu/eraft/cpu.cfs_period_us": "100000",
            "memory/eraft/memory.limit_in_bytes": f"{4096 * MIB}",
            "unified/eraft/cgroup.procs": "1",
        },
        *(2, 4096),
    ),
    "a process that was moved into a container": (
        ["0::/../../user.slice"],
        [V2.format(top="/")],
        {"cpu.max": "200000 100000", "memory.max": "max"},
        *(2, 65536),
    ),
    "Docker, version 2, with the host's groups mounted from outside": (
        ["0::/init"],
        [V2.format(top="/../..")],
        {
            "system.slice/other.scope/init/cgroup.procs": "7",
            "system.slice/other.scope/cpu.max": "100000 100000",
            "system.slice/docker-4f.scope/init/cgroup.procs": f"1\n{PID}",
            "system.slice/docker-4f.scope/cpu.max": "200000 100000",
            "system.slice/memory.max": f"{4096 * MIB}",
        },
        *(2, 4096),
    ),
    "files that make no sense": (
        ["0::/", "", "cpu", "1:cpu"],
        [V2.format(top="/"), "", "1 2", "1 2 0:1 / /x - cgroup"],
        {"cpu.max": "-5 0", "memory.max": "much"},
        *(16, 65536),
    ),
}


@pytest.mark.parametrize("case", CASES)
def test_limits_are_found(tmp_path: Path, case: str) -> None:
    own, mounts, files, cpus, memory_mib = CASES[case]
    found = measure(machine(tmp_path, own, mounts, files), allowed=16)
    assert (found.cpus, found.memory_bytes) == (cpus, memory_mib * MIB), found


def test_the_cpus_that_the_process_may_run_on_count(tmp_path: Path) -> None:
    files = {"cpu.max": "800000 100000"}
    root = machine(tmp_path, ["0::/"], [V2.format(top="/")], files)
    assert measure(root, allowed=3).cpus == 3
    assert measure(root, allowed=12).cpus == 8


def test_nodes_fit_into_the_memory(tmp_path: Path) -> None:
    files = {"memory.max": f"{4096 * MIB}"}
    found = measure(machine(tmp_path, ["0::/"], [V2.format(top="/")], files), allowed=12)
    assert found.nodes(limits.CLIENT_MEMORY_BYTES) == 6
    assert found.nodes(128 * MIB) == 12
    assert found.nodes(64 * limits.KIB * MIB) == 1
    assert not found.shortage(6, limits.CLIENT_MEMORY_BYTES)
    assert "may use up to 4480 MiB of memory" in found.shortage(7, limits.CLIENT_MEMORY_BYTES)
    assert "12 CPUs" in str(found)
    assert f"4096 MiB of memory ({tmp_path}/sys/fs/cgroup/memory.max)" in str(found)


def test_nodes_share_the_spare_memory_for_their_caches() -> None:
    found, clients = capacity.Capacity(8, "", 4096 * MIB, ""), limits.CLIENT_MEMORY_BYTES
    assert [found.cache_bytes(nodes, clients) >> 20 for nodes in (1, 2, 7)] == [912, 400, 48]
    for nodes in range(1, found.nodes(clients) + 1):
        assert not found.shortage(nodes, clients, found.cache_bytes(nodes, clients))
    assert found.nodes(clients, 1024 * MIB) == 2
    assert found.shortage(3, clients, 1024 * MIB).endswith("or `cache_bytes`")


def test_a_chroot_without_the_kernels_files_has_the_cpus(tmp_path: Path) -> None:
    assert measure(tmp_path, allowed=2).nodes(512 * MIB) == 2


def test_caches_stay_small_if_the_memory_is_unknown(tmp_path: Path) -> None:
    assert measure(tmp_path, allowed=2).cache_bytes(1, 512 * MIB) == limits.MIN_CACHE_BYTES


@pytest.mark.parametrize(
    ("own", "mount", "file", "text"),
    [
        ("0::/", V2.format(top="/"), "memory.events", "low 0\nhigh 7\nmax 9\noom 3\noom_kill 2"),
        (
            "4:memory:/a b",
            V1.format(n=4, top="/a\\040b", names="memory"),
            "memory/memory.oom_control",
            "oom_kill_disable 0\nunder_oom 0\noom_kill 2",
        ),
    ],
)
def test_kills_for_memory_are_counted(
    tmp_path: Path, own: str, mount: str, file: str, text: str
) -> None:
    assert cgroups.oom_kills(machine(tmp_path, [own], [mount], {file: text})) == 2
    assert cgroups.oom_kills(tmp_path / "elsewhere") == 0


@pytest.mark.parametrize(
    ("cpus", "nodes", "given", "variable", "expected"),
    [
        (1, 1, "auto", "", "off"),
        (2, 1, "auto", "", "on"),
        (5, 3, "", "", "off"),
        (6, 3, "", "auto", "on"),
        (1, 3, "on", "", "on"),
        (8, 1, "off", "always", "off"),
        (1, 1, "auto", "always", "always"),
    ],
)
def test_the_io_thread_needs_a_spare_cpu_unless_it_is_set(
    monkeypatch, cpus, nodes, given, variable, expected
):
    monkeypatch.setenv("ERAFT_IO_THREAD", variable)
    assert capacity.Capacity(cpus, "", 0, "").io_thread(nodes, given) == expected


def test_a_wrong_variable_for_the_io_thread_is_named(monkeypatch):
    monkeypatch.setenv("ERAFT_IO_THREAD", "yes")
    with pytest.raises(ConfigError, match="ERAFT_IO_THREAD: 'yes' is not auto or on"):
        capacity.with_shares(NodeOptions("data"))
