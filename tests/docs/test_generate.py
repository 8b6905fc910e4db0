"""The generated reference pages agree with the code."""

import argparse
import re
from collections.abc import Iterator

import pytest

from eraft import limits
from eraft.cli.main import build_parser
from tests.docs import generated_pages


@pytest.mark.slow
@pytest.mark.parametrize("name", generated_pages.PARTS)
def test_a_generated_page_is_current(name: str) -> None:
    assert (generated_pages.REFERENCE / name).read_text() == generated_pages.page(name), (
        "run: make generate"
    )


def test_a_changed_limit_changes_the_page(monkeypatch) -> None:
    monkeypatch.setattr(limits, "KEY_SIZE_BYTES", 77 * limits.KIB)
    assert "| Key | 77 KiB" in generated_pages.page("limits.md")


def test_the_page_of_the_cli_does_not_depend_on_the_environment(monkeypatch) -> None:
    usual = generated_pages.page("cli.md")
    for name, value in {"COLUMNS": "30", "FORCE_COLOR": "1", "ERAFT_USER": "somebody"}.items():
        monkeypatch.setenv(name, value)
    assert generated_pages.page("cli.md") == usual


def flags_of(name: str, parser: argparse.ArgumentParser) -> Iterator[tuple[str, str]]:
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for word, inner in action.choices.items():
                yield from flags_of(f"{name} {word}", inner)
        elif action.help != argparse.SUPPRESS and action.dest != "help":
            yield from ((name, flag) for flag in action.option_strings)


def test_each_flag_is_in_the_section_of_its_command() -> None:
    _, *parts = re.split(r"^##+ (.+)$", generated_pages.page("cli.md"), flags=re.MULTILINE)
    sections = dict(zip(parts[::2], parts[1::2], strict=True))
    sections["eraft"] = sections["Global flags"]
    assert not [
        (name, flag)
        for name, flag in flags_of("eraft", build_parser())
        if not re.search(f"[` ]{flag}[`, ]", sections[name])
    ]
