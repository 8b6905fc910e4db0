"""cluster.json: its contents, its atomic replacement, and its locks."""

import json
import os
import shutil
import subprocess
import sys
import threading
from dataclasses import asdict

import pytest

from eraft.cli.main import build_parser
from eraft.errors import ConfigError
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.local_cluster import cluster_file, cluster_nodes, cluster_start
from eraft.tools.supervisor.local_cluster.cluster_file import Cluster
from eraft.tools.supervisor.local_cluster.cluster_start import StartFlags


def given(nodes=None, groups=None, replicas=None, base_port=None, **settings):
    return StartFlags(nodes, groups, replicas, base_port, settings)


@pytest.fixture
def cluster(tmp_path) -> Cluster:
    return cluster_start.new_cluster(tmp_path, given(base_port=9000, segment_size_bytes=4194304))


def test_the_contents_of_the_file(cluster, tmp_path):
    cluster_file.write(tmp_path, cluster)
    stored = json.loads((tmp_path / "cluster.json").read_text())
    assert list(stored) == ["cluster_id", "metaserver", "nodes", "groups", "opened", "mode"]
    assert stored["metaserver"] == ["n1", "n2", "n3"]
    assert stored["groups"] == [
        {"gid": 1, "nodes": ["n1", "n2", "n3"]},
        {"gid": 2, "nodes": ["n2", "n3", "n1"]},
    ]
    second = stored["nodes"][1]
    data_dir = str(tmp_path / "n2")
    assert second == {
        "name": "n2",
        "id": 2,
        "state": "stopped",
        "pid": None,
        "client": "127.0.0.1:9001",
        "peer": "127.0.0.1:9004",
        "admin": "127.0.0.1:9007",
        "http": "127.0.0.1:9010",
        "data_dir": data_dir,
        "log": str(tmp_path / "n2.log"),
        "command": [
            *(sys.executable, "-P", "-m", "eraft", "serve", "--data-dir", data_dir),
            *("--client", "127.0.0.1:9001", "--peer", "127.0.0.1:9004"),
            *(
                "--admin",
                "127.0.0.1:9007",
                "--http",
                "127.0.0.1:9010",
                "--segment-size-bytes",
                "4194304",
            ),
        ],
        "replaces": None,
    }


def test_what_is_written_is_read_again(cluster, tmp_path):
    cluster_file.write(tmp_path, cluster)
    assert asdict(cluster_file.read(tmp_path)) == asdict(cluster)
    assert not list(tmp_path.glob("*.tmp"))


def test_nodes_are_found_by_name_and_id(cluster):
    assert cluster.node("n3") is cluster.node("3") is cluster.nodes[2]
    with pytest.raises(ConfigError, match="no node 'n4'; there are n1, n2, n3"):
        cluster.node("n4")


@pytest.mark.parametrize(
    ("nodes", "metaserver", "groups"),
    [
        (1, ["n1"], [["n1"], ["n1"]]),
        (2, ["n1"], [["n1", "n2"], ["n2", "n1"]]),
        (5, ["n1", "n2", "n3"], [["n1", "n2", "n3"], ["n2", "n3", "n4"]]),
    ],
)
def test_groups_are_placed_on_successive_nodes(tmp_path, nodes, metaserver, groups):
    cluster = cluster_start.new_cluster(tmp_path, given(nodes=nodes, base_port=9000))
    assert cluster.metaserver == metaserver
    assert [group.nodes for group in cluster.groups] == groups


@pytest.mark.parametrize(
    ("flags", "complaint"),
    [
        ({"nodes": 2, "replicas": 3}, "--replicas 3: a group can have one replica on each"),
        ({"nodes": 9, "replicas": 9}, "at most 7"),
        ({"base_port": 80}, "--base-port 80: 3 nodes need 12 ports from 1024 on and below 32768"),
        ({"base_port": 32760}, "--base-port 32760: 3 nodes need 12 ports"),
    ],
)
def test_impossible_flags_are_refused(tmp_path, flags, complaint):
    with pytest.raises(ConfigError, match=complaint):
        cluster_start.new_cluster(tmp_path, given(**flags))


def test_sentinel_ports_are_refused_in_cluster_mode(cli, tmp_path):
    result = cli("cluster", "start", "--dir", tmp_path, "--mode", "cluster", "--sentinel-ports")
    assert result.status == 2
    assert "--sentinel-ports needs --mode standalone" in result.err


def test_a_directory_with_other_files_is_refused_and_left_alone(cli, tmp_path):
    (tmp_path / "thesis.tex").touch()
    result = cli("cluster", "start", "--dir", tmp_path)
    assert result.status == 2
    assert f"{tmp_path} is not empty" in result.err
    assert [path.name for path in tmp_path.iterdir()] == ["thesis.tex"]


@pytest.mark.parametrize(
    "same",
    [
        {},
        {"nodes": 3, "groups": 2, "replicas": 3, "base_port": 9000},
        {"segment_size_bytes": 4194304},
    ],
)
def test_the_same_flags_are_accepted_again(cluster, same):
    cluster_start.check_same(cluster, given(**same))


@pytest.mark.parametrize(
    ("other", "complaint"),
    [
        ({"nodes": 5}, "--nodes 5: the cluster was made with 3"),
        ({"groups": 1}, "--groups 1: the cluster was made with 2"),
        ({"replicas": 1}, "--replicas 1: the cluster was made with 3"),
        ({"base_port": 9001}, "--base-port 9001: the cluster was made with 9000"),
        ({"segment_size_bytes": 1}, "--segment-size-bytes 1: the cluster was made with 4194304"),
        ({"tick_s": 0.1}, "--tick-s 0.1: the cluster was made with the default"),
        ({"tls_only": True}, "--tls-only: the cluster was made with the default"),
    ],
)
def test_other_flags_are_refused(cluster, other, complaint):
    with pytest.raises(ConfigError, match=complaint):
        cluster_start.check_same(cluster, given(**other))


def test_a_later_start_changes_the_reserve_of_the_disk(cluster):
    for size_bytes in (8 << 20, 4 << 20):
        flags = given(free_disk_bytes=size_bytes)
        cluster_start.check_same(cluster, flags)
        cluster_start.change_settings(cluster, flags.settings)
        assert {it.setting("free_disk_bytes") for it in cluster.nodes} == {str(size_bytes)}
    with pytest.raises(ConfigError, match="--free-disk-bytes: 0 is not from"):
        cluster_start.change_settings(cluster, {"free_disk_bytes": 0})
    cluster.nodes[1].state = "running"
    cluster_start.change_settings(cluster, flags.settings)
    with pytest.raises(ConfigError, match="`eraft cluster stop` first"):
        cluster_start.change_settings(cluster, {"free_disk_bytes": 2 << 20})


def test_a_later_start_changes_the_patience(cluster):
    flags = given(patience_s=30.0)
    cluster_start.check_same(cluster, flags)
    cluster_start.change_settings(cluster, flags.settings)
    assert {it.setting("patience_s") for it in cluster.nodes} == {"30.0"}


def test_a_setting_without_a_value_reaches_the_nodes(tmp_path):
    same = given(insecure=True, base_port=9000)
    cluster = cluster_start.new_cluster(tmp_path, same)
    words = cluster.nodes[0].command
    assert build_parser().parse_args(words[words.index("serve") :]).insecure is True
    cluster_start.check_same(cluster, same)


@pytest.mark.slow
def test_a_dead_node_is_stopped_whatever_the_file_says(cluster, tmp_path):
    gone = subprocess.Popen([sys.executable, "-c", ""])
    gone.wait()
    cluster.nodes[0].pid, cluster.nodes[0].state = gone.pid, "running"
    cluster.nodes[1].pid, cluster.nodes[1].state = (
        os.getpid(),
        "running",
    )  # another process has the pid now
    cluster_file.write(tmp_path, cluster)
    assert [(it.state, it.pid) for it in cluster_file.read(tmp_path).nodes] == [
        ("stopped", None)
    ] * 3


def test_a_reader_never_sees_half_a_file(cluster, tmp_path):
    cluster_file.write(tmp_path, cluster)
    done = threading.Event()
    seen: list[int] = []

    def read() -> None:
        while not done.is_set():
            seen.append(len(json.loads((tmp_path / "cluster.json").read_bytes())["nodes"]))

    reader = threading.Thread(target=read)
    reader.start()
    try:
        for _ in range(50):
            cluster_file.write(tmp_path, cluster)
    finally:
        done.set()
        reader.join()
    assert seen
    assert set(seen) == {3}


@pytest.mark.slow
def test_the_lock_keeps_another_process_waiting(tmp_path):
    script = (
        "import sys, pathlib\n"
        "from eraft.tools.supervisor.local_cluster import cluster_file\n"
        "print('asks', flush=True)\n"
        f"with cluster_file.locked(pathlib.Path({str(tmp_path)!r})): print('has it', flush=True)\n"
    )
    command = [sys.executable, "-W", "ignore", "-c", script]
    with cluster_file.locked(tmp_path):
        other = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        try:
            assert other.stdout is not None
            assert other.stdout.readline() == "asks\n"
            with pytest.raises(subprocess.TimeoutExpired):
                other.wait(0.2)
        except BaseException:
            other.kill()
            other.wait()
            raise
    with other:
        assert other.stdout.readline() == "has it\n"
    assert other.returncode == 0


def test_one_command_at_a_time_changes_the_members_and_others_do_not_wait(cluster, tmp_path):
    cluster_file.write(tmp_path, cluster)
    with cluster_file.changing_members(tmp_path) as inside:
        with (
            pytest.raises(CommandFailed, match="another command is adding or removing nodes"),
            cluster_file.changing_members(tmp_path),
        ):
            raise AssertionError
        inside.nodes.pop()
        with cluster_file.changing(tmp_path) as other:  # it would wait for ever
            assert len(other.nodes) == 3
    assert len(cluster_file.read(tmp_path).nodes) == 2
    with cluster_file.changing_members(tmp_path):
        pass


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        (b"{", "is damaged"),
        (b"[]", "is damaged"),
        (b'{"cluster_id": "c", "metaserver": [], "nodes": [{}], "groups": []}', "is damaged"),
    ],
)
def test_a_damaged_file_is_named(tmp_path, text, complaint):
    (tmp_path / "cluster.json").write_bytes(text)
    with pytest.raises(ConfigError, match=f"{tmp_path / 'cluster.json'} {complaint}"):
        cluster_file.read(tmp_path)


@pytest.mark.parametrize("words", [["stop"], ["status"], ["kill", "n1"], ["restart", "n1"]])
def test_a_directory_without_a_cluster_is_left_alone(cli, tmp_path, words):
    result = cli("cluster", *words, "--dir", tmp_path)
    assert result.status == 2
    assert f"{tmp_path} has no cluster.json" in result.err
    assert not list(tmp_path.iterdir())


def test_a_moved_cluster_is_not_started_without_its_data(cli, tmp_path):
    old, new = tmp_path / "old", tmp_path / "new"
    old.mkdir()
    cluster_file.write(old, cluster_start.new_cluster(old, given(base_port=9000)))
    (old / "n1").mkdir()
    old.rename(new)
    result = cli("cluster", "start", "--dir", new)
    assert (result.status, f"moved from {old}" in result.err) == (2, True)
    assert cli("cluster", "restart", "n1", "--dir", new).err == result.err
    assert cli("cluster", "stop", "--dir", new).status == 0
    assert not old.exists()
    assert f"replace {old}/ with {new}/ " in result.err
    file = new / "cluster.json"
    file.write_text(file.read_text().replace(f"{old}/", f"{new}/"))
    old.symlink_to(new)
    for directory in (new, old):
        assert cluster_start.known_cluster(directory, given()) is not None


@pytest.mark.parametrize("name", ["n1", "n2"])
def test_a_copied_cluster_names_both_directories(cli, tmp_path, name):
    original, copy = tmp_path / "original", tmp_path / "copy"
    original.mkdir()
    cluster_file.write(original, cluster_start.new_cluster(original, given(base_port=9000)))
    (original / name).mkdir()
    shutil.copytree(original, copy)
    result = cli("cluster", "start", "--dir", copy)
    assert result.status == 2
    assert f"two directories: {copy / name}, and {original / name}, which" in result.err
    (copy / name).rename(tmp_path / "away")
    assert cluster_start.known_cluster(copy, given()).node(name).data_dir == str(original / name)


def make_formatted(directory):
    directory.mkdir()
    flags = given(nodes=1, base_port=9000, segment_size_bytes=4194304)
    cluster = cluster_start.new_cluster(directory, flags)
    cluster_start.format_nodes(cluster)
    cluster_file.write(directory, cluster)


@pytest.mark.parametrize("words", [["start"], ["stop"], ["remove-node", "n1"]])
def test_a_moved_cluster_leaves_a_new_one_at_its_old_place_alone(cli, tmp_path, words):
    place, aside = tmp_path / "data", tmp_path / "data.old"
    make_formatted(place)
    place.rename(aside)
    make_formatted(place)
    result = cli("cluster", *words, "--dir", aside)
    assert result.status == 2
    assert f"{place / 'n1'}, which belongs to another cluster" in result.err
    (aside / "n1").rename(tmp_path / "away")
    assert cli("cluster", *words, "--dir", aside).err == result.err
    assert cluster_start.known_cluster(place, given()) is not None


def test_a_slow_start_says_what_it_waits_for(cluster, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(cluster_start, "QUIET_S", 0.0)
    monkeypatch.setattr(cluster_nodes, "check_alive", lambda node: None)
    problems = ["n1 does not answer", "n1 does not answer", "n2 does not answer"]

    def step() -> None:
        if problems:
            raise CommandFailed(problems.pop(0))

    cluster_start.Starter(tmp_path, cluster, 60.0)._wait(step)
    assert capsys.readouterr().err == "waiting: n1 does not answer\nwaiting: n2 does not answer\n"


def test_a_wrong_setting_is_refused_before_a_node_starts(cli, tmp_path):
    result = cli("cluster", "start", "--dir", str(tmp_path), "--cache-bytes", "1")
    assert result.status == 2
    assert "--cache-bytes: 1 is less than" in result.err
    assert not (tmp_path / "n1").exists()


def test_the_directory_of_one_node_is_not_taken_for_a_missing_cluster(tmp_path):
    (tmp_path / "identity.json").touch()
    with pytest.raises(ConfigError, match="admin address as --node"):
        cluster_file.read(tmp_path)
