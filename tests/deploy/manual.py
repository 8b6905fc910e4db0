"""The shell blocks of docs/deploy.md."""

from __future__ import annotations

import re
from pathlib import Path

PAGE = (Path(__file__).resolve().parents[2] / "docs/deploy.md").read_text()
BLOCKS = re.findall(r"^```sh\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
_, SECRETS, HELM_INSTALL, *SYSTEMD = BLOCKS
CERTS, SETTINGS, SERVICE, UP, STATUS, CLIENTS, USER, METRICS, BACKUP, TRIAL, RESTORE = SYSTEMD
