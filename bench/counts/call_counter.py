"""A script that runs eraft, and counts the calls of interpreted functions in its main thread.

At each SIGUSR1, it writes the calls since the previous one to a file. It runs in other checkouts
too, so it imports nothing of `bench`.
"""

import json
import runpy
import signal
import sys
from collections import Counter
from pathlib import Path
from types import FrameType

FILE = "calls.json"

_calls: Counter[tuple[str, str]] = Counter()


def _on_event(frame: FrameType, event: str, _: object) -> None:
    if event == "call":
        _calls[frame.f_globals.get("__name__", ""), frame.f_code.co_qualname] += 1


def _on_signal(*_: object) -> None:
    sys.setprofile(None)
    rows = [(*function, count) for function, count in _calls.items() if function[0] != __name__]
    Path(FILE).write_text(json.dumps(rows))
    _calls.clear()
    sys.setprofile(_on_event)


if __name__ == "__main__":
    signal.signal(signal.SIGUSR1, _on_signal)
    runpy.run_module("eraft", run_name="__main__")
