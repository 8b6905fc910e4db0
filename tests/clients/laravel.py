"""A bare Laravel application, to which a test adds its files.

`ERAFT_LARAVEL` names a checkout of Laravel with its `vendor/autoload.php`, and `ERAFT_PHP` the
directory of a `php` for it. Without them, Debian's packages are used.
"""

import os
import shutil
import subprocess
from pathlib import Path

from tests.clients.library import HERE, Missing

_PROBE = 'require getenv("AUTOLOAD"); new Redis;'


def install(directory: Path) -> dict[str, str]:
    """Copy the application to a directory. Return its variables, or raise `Missing`."""
    checkout = os.environ.get("ERAFT_LARAVEL")
    variables = {
        "PATH": os.pathsep.join(filter(None, (os.environ.get("ERAFT_PHP"), os.environ["PATH"]))),
        "AUTOLOAD": f"{os.path.abspath(checkout)}/vendor/autoload.php"
        if checkout
        else "Illuminate/autoload.php",
    }
    probe = ["env", "php", "-r", _PROBE]
    if subprocess.run(
        probe, env=os.environ | variables, capture_output=True, check=False
    ).returncode:
        raise Missing("php-cli, php-redis or php-laravel-framework is not installed")
    shutil.copytree(HERE / "laravel_app", directory, dirs_exist_ok=True)
    (directory / "bootstrap/cache").mkdir(parents=True, exist_ok=True)
    return variables
