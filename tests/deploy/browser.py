"""Chromium, as a test drives it: commands of its DevTools protocol over two pipes."""

from __future__ import annotations

import base64
import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Self

from tests.cli.local import WAIT_S

CHROMIUM = shutil.which("chromium")
FLAGS = (
    "--headless=new --no-sandbox --disable-gpu --disable-dev-shm-usage --hide-scrollbars"
    " --remote-debugging-pipe"
)


class Browser:
    """One page in a browser of its own."""

    def __init__(self, profile: Path) -> None:
        its_input, ours = os.pipe()
        theirs, its_output = os.pipe()
        self._commands, self._answers = os.fdopen(ours, "wb", 0), os.fdopen(theirs, "rb")
        # Chromium reads from descriptor 3 and writes to 4.
        command = f'exec "$0" {FLAGS} "$1" about:blank 3</dev/fd/{its_input} 4>/dev/fd/{its_output}'
        words = ["sh", "-c", command, str(CHROMIUM), f"--user-data-dir={profile}"]
        self._process = subprocess.Popen(
            words, pass_fds=(its_input, its_output), stderr=subprocess.DEVNULL
        )
        os.close(its_input)
        os.close(its_output)
        self._count = self._loads = 0
        self._session: dict[str, str] = {}
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        attached = self.call("Target.attachToTarget", targetId=target, flatten=True)
        self._session = {"sessionId": attached["sessionId"]}
        self.call("Page.enable")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._commands.close()
        self._process.terminate()
        self._process.wait(WAIT_S)
        self._answers.close()

    def call(self, method: str, **params: Any) -> dict[str, Any]:
        """Send a command, and return its result."""
        self._count += 1
        message = {"id": self._count, "method": method, "params": params, **self._session}
        self._commands.write(json.dumps(message).encode() + b"\0")
        while True:
            answer = self._read()
            if answer.get("id") == self._count:
                assert "error" not in answer, answer
                found: dict[str, Any] = answer["result"]
                return found

    def _read(self) -> dict[str, Any]:
        found = bytearray()
        while (byte := self._answers.read(1)) != b"\0":
            assert byte, "the browser has ended"
            found += byte
        message: dict[str, Any] = json.loads(found)
        self._loads += message.get("method") == "Page.loadEventFired"
        return message

    @contextmanager
    def navigating(self) -> Iterator[None]:
        """Wait for the page that the block opens: the one that it replaces answers nothing."""
        loads = self._loads
        yield
        while self._loads == loads:
            self._read()

    def open(self, url: str, width: int = 1400, scheme: str = "light") -> None:
        """Open a page in a window of this width."""
        self.resize(width, scheme)
        self.call("Page.navigate", url=url)

    def resize(self, width: int, scheme: str = "light") -> None:
        """Show the page as wide, in light or dark colours."""
        self.call(
            "Emulation.setDeviceMetricsOverride",
            width=width,
            height=900,
            deviceScaleFactor=1,
            mobile=width < 600,
        )
        feature = {"name": "prefers-color-scheme", "value": scheme}
        self.call("Emulation.setEmulatedMedia", features=[feature])

    def ask(self, expression: str) -> Any:
        """Return the value of a JavaScript expression on the page."""
        found = self.call("Runtime.evaluate", expression=expression, returnByValue=True)
        assert "exceptionDetails" not in found, found["exceptionDetails"]
        return found["result"].get("value")

    @property
    def text(self) -> str:
        """What a reader sees."""
        return str(self.ask("document.body?.innerText ?? ''"))

    def picture(self, path: Path) -> None:
        """Store a picture of the whole page."""
        width, height = self.ask("[innerWidth, document.documentElement.scrollHeight]")
        clip = {"x": 0, "y": 0, "width": width, "height": height, "scale": 1}
        shot = self.call("Page.captureScreenshot", captureBeyondViewport=True, clip=clip)
        path.write_bytes(base64.b64decode(shot["data"]))
