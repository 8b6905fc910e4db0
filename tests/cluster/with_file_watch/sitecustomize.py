"""Once the file that LATE_READS names exists, lists in it what a process loads from packages."""

import os
import sys

_LIST = os.environ["LATE_READS"]


def _watch(event, args):
    is_import = event == "import" and args[0].partition(".")[0] not in sys.stdlib_module_names
    is_read = event in ("open", "os.listdir") and "/site-packages/" in str(args[0])
    if (is_import or is_read) and os.path.exists(_LIST):
        with open(_LIST, "a") as file:
            print(args[0], file=file)


sys.addaudithook(_watch)
