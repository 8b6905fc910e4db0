"""The list of machines, as people write it."""

import pytest

from eraft.errors import ConfigError
from eraft.tools.supervisor.machines.up_settings import parse_machines

MEANT = {"m1": "10.0.0.1:6379", "m2": "shop2.example:7000", "m3": "[::1]:6379"}


@pytest.mark.parametrize(
    "text",
    [
        "m1=10.0.0.1,m2=shop2.example:7000,m3=[::1]",
        "m1=10.0.0.1, m2=shop2.example:7000, m3=[::1],",
        "m1=10.0.0.1;m2=shop2.example:7000 ; m3=[::1];",
        "\n  m1 = 10.0.0.1\n  m2 = shop2.example:7000\r\n  m3 = [::1]\n",
    ],
)
def test_machines_may_be_separated_in_any_way(text: str) -> None:
    assert parse_machines(text) == MEANT


def test_every_kind_of_host_can_have_a_port() -> None:
    machines = {"m1": "10.0.0.1:7000", "m2": "shop2.example:7000", "m3": "[2001:db8::1]:7000"}
    assert parse_machines(",".join(f"{name}={it}" for name, it in machines.items())) == machines


def test_host_names_are_kept_as_the_name_service_knows_them() -> None:
    assert parse_machines("m1=münchen.example") == {"m1": "xn--mnchen-3ya.example:6379"}


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("", "machines: '' is not NAME=HOST or NAME=HOST:PORT"),
        ("m1=h,m2", "machines: 'm2' is not NAME=HOST or NAME=HOST:PORT"),
        ("m1=h,m1=g", "machines: m1 is listed twice"),
        ("m1=h,m2=h", "machines: two have the same address"),
        ("m1=h:80", "machines: m1: its port must be from 1024"),
    ],
)
def test_what_is_wrong_is_named(text: str, complaint: str) -> None:
    with pytest.raises(ConfigError) as raised:
        parse_machines(text)
    assert complaint in str(raised.value)
