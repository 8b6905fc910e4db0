"""The scene and the session in docs/library/lessons.md do what the page says."""

import doctest
import re
from pathlib import Path

from tests.cli.local import eraft

PAGE = (Path(__file__).resolve().parents[2] / "docs/library/lessons.md").read_text()
SCENE, SESSION = re.findall(r"^```python\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)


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
