"""`eraft learn`: Raft lessons on the real core, on a web page or in the terminal."""

from __future__ import annotations

import argparse
import contextlib
import webbrowser
from pathlib import Path
from typing import TYPE_CHECKING

from eraft.cli.arguments import Commands, add_command, add_switch
from eraft.errors import ConfigError
from eraft.tools.failures import CommandFailed, interruptible

if TYPE_CHECKING:
    from eraft.learn import Lesson

TEXT = """
Opens interactive Raft lessons in your browser. Simulated nodes run eraft's real Raft code: they
elect leaders, replicate logs, crash and restart, and explain their decisions. Follow the
lessons, or stop nodes and cut links yourself. The command neither needs nor touches a cluster.

You can also write your own lesson as a Python file. See docs/library/lessons.md.
"""
EXAMPLES = """
  eraft learn
  eraft learn split-brain
  eraft learn --text logs-disagree
  eraft learn --export site/lessons
"""


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands, "learn", run, "learn Raft in interactive lessons", TEXT, EXAMPLES
    )
    parser.add_argument(
        "lesson", nargs="?", metavar="LESSON", help="a lesson's name or number, or your own FILE.py"
    )
    add_switch(parser, "--list", "print the names of all lessons")
    add_switch(parser, "--text", "print the lesson in the terminal instead of opening a browser")
    parser.add_argument(
        "--export",
        metavar="DIR",
        help="write all lessons as static pages, starting at DIR/index.html",
    )
    add_switch(parser, "--no-browser", "print the URL without opening a browser")
    parser.add_argument(
        "--port",
        type=int,
        default=0,
        help="serve the lessons on this port of 127.0.0.1 (default: a free port)",
    )


def run(args: argparse.Namespace) -> int:
    from eraft.learn import LESSONS, find

    is_file = (args.lesson or "").endswith(".py")
    if args.export is not None:
        _check_export(args, is_file=is_file)
    if is_file:
        from eraft.tools.learn.own_file import first_lesson

        lesson = first_lesson(args.lesson)
    else:
        lesson = find(args.lesson or next(iter(LESSONS)))
    if args.export:
        from eraft.tools.learn.static_pages import export

        print(f"wrote {len(LESSONS)} lessons: open {export(Path(args.export))}")
    elif args.list:
        width = max(map(len, LESSONS))
        for number, item in enumerate(LESSONS.values(), 1):
            # The name comes first, because programs read it there.
            print(f"{item.name:{width}}  {number:2}. {item.question}")
    elif args.text:
        from eraft.tools.learn.terminal import tell

        tell(lesson)
    else:
        _serve(lesson, args.port, not args.no_browser)
    return 0


def _check_export(args: argparse.Namespace, *, is_file: bool) -> None:
    if not args.export:
        raise ConfigError("--export needs the name of a directory")
    if args.lesson and not is_file:
        raise ConfigError(f"--export writes all lessons: leave out {args.lesson!r}")
    for flag, given in (("--list", args.list), ("--text", args.text), ("--port", args.port)):
        if given:
            raise ConfigError(f"--export cannot be combined with {flag}")


def _serve(lesson: Lesson, port: int, opens: bool) -> None:
    from eraft.tools.learn.learn_page import PageServer

    try:
        server = PageServer(port)
    except (OSError, OverflowError) as error:
        raise CommandFailed(f"port {port}: {error}") from None
    with contextlib.suppress(KeyboardInterrupt), interruptible(), server:
        address = f"{server.address}?lesson={lesson.name}"
        print(f"{address}\nPress Ctrl-C to stop", flush=True)
        if opens:
            webbrowser.open(address)
        # A signal that comes just before a poll waits for its end. So the polls must stay short,
        # as they are by default.
        server.serve_forever()
