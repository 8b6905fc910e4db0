"""The validation of settings by `eraft up`."""

import pytest

from eraft.cli.machines import capacity, up_command
from eraft.cli.main import build_parser
from eraft.errors import ConfigError
from eraft.limits import MIB

SETTINGS = 'machine = "m1"\nmachines = ["m1=127.0.0.1"]\ndata_dir = "data"\n'


@pytest.fixture
def remarks(tmp_path, monkeypatch):
    """Return a function that returns what a start from a directory warns of."""
    (tmp_path / "eraft.toml").write_text(SETTINGS)
    (tmp_path / "elsewhere").mkdir()

    def remarks(directory: str, *flags: str) -> list[str]:
        monkeypatch.chdir(tmp_path / directory)
        words = ["up", "--config", str(tmp_path / "eraft.toml"), *flags]
        args = build_parser().parse_args(words)
        return [*up_command.remarks(args, up_command.read(args))]

    return remarks


def test_a_data_directory_that_other_starts_would_not_find_is_named(remarks, tmp_path):
    (found,) = remarks("elsewhere")
    assert f"{tmp_path}/elsewhere/data is new. A start from another directory" in found
    assert not remarks(".")
    assert not remarks("elsewhere", "--data-dir", "data")
    (tmp_path / "data" / "n1").mkdir(parents=True)
    assert not remarks("elsewhere")  # it takes the one beside the file


def test_there_are_more_nodes_if_each_takes_less_memory(monkeypatch):
    monkeypatch.setattr(capacity, "measure", lambda: capacity.Capacity(8, "", 1024 * MIB, ""))
    values = {"machine": "m1", "machines": "m1=127.0.0.1", "cluster_id": "c", "data_dir": "d"}
    sizes = (128 * MIB, 896 * MIB)
    assert [up_command._settings({**values, "client_memory_bytes": it}).nodes for it in sizes] == [
        4,
        1,
    ]


def test_only_a_given_number_of_nodes_makes_a_group_for_each():
    values = {"machine": "m1", "machines": "m1=127.0.0.1", "data_dir": "d"}
    assert not up_command._settings(values).group_per_node
    assert up_command._settings({**values, "nodes": 2}).group_per_node


def test_settings_with_which_no_node_can_run_are_refused_before_the_first_start(remarks, tmp_path):
    with pytest.raises(ConfigError, match="^--tick-s: 20.0 is not from"):
        remarks(".", "--tick-s", "20")
    with pytest.raises(ConfigError, match="tls_client_certs|--tls-client-certs"):
        remarks(".", "--tls-client-certs")
    file = tmp_path / "eraft.toml"
    file.write_text(SETTINGS + "value_size_bytes = 0\n")
    with pytest.raises(ConfigError, match=f"^{file}: value_size_bytes: 0 is not from 1024 to"):
        remarks(".")
