"""The signals that interrupt a benchmark."""

import signal

from eraft.tools.bench import interrupts


def test_a_hangup_interrupts_unless_it_is_ignored_as_under_nohup():
    heard = []
    before = signal.getsignal(signal.SIGHUP)
    try:
        for name, handler in ("nohup", signal.SIG_IGN), ("terminal", lambda *_: None):
            signal.signal(signal.SIGHUP, handler)
            with interrupts.handled_by(lambda name=name: heard.append(name)):
                signal.raise_signal(signal.SIGHUP)
    finally:
        signal.signal(signal.SIGHUP, before)
    assert heard == ["terminal"]
