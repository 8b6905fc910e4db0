"""The scene and the session in docs/library/lessons.md do what the page says."""

import doctest

import pytest

from tests.cli.local import eraft
from tests.docs.pages import DOCS, blocks

pytestmark = pytest.mark.slow


PAGE = (DOCS / "library/lessons.md").read_text()
SCENE, SESSION = blocks("library/lessons.md", "python")


def test_the_scene_is_told_as_shown(tmp_path):
    (tmp_path / "slow.py").write_text(SCENE)
    told = eraft("learn", "--text", tmp_path / "slow.py").stdout
    shown = PAGE.partition("$ eraft learn --text slow.py\n")[2].partition("```")[0]
    beginning, events = shown.split("...\n")
    assert told.startswith(beginning)
    assert events in told


def test_the_session_answers_as_shown():
    test = doctest.DocTestParser().get_doctest(SESSION, {}, "learn.md", None, None)
    result = doctest.DocTestRunner().run(test)
    assert result.attempted
    assert not result.failed
