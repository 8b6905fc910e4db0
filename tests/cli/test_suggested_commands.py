"""A shell takes the commands that eraft suggests as they are meant."""

import shlex
from argparse import Namespace

import pytest

from eraft.cli.flags import cluster_flags
from eraft.errors import ConfigError
from eraft.tools.supervisor.local_cluster import cluster_file


def test_an_ipv6_address_is_no_pattern_of_files():
    args = Namespace(node=["[::1]:26379"], dir=None)
    assert cluster_flags.runnable("eraft meta open", args) == "eraft meta open --node '[::1]:26379'"


def test_a_directory_is_one_word(tmp_path):
    directory = tmp_path / "Ann's data; old"
    with pytest.raises(ConfigError) as raised:
        cluster_file.read(directory)
    words = shlex.split(str(raised.value).split("`")[1])
    assert words == ["eraft", "cluster", "start", "--dir", str(directory)]
