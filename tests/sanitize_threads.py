"""The I/O thread under ThreadSanitizer: a step of `make sanitize`, which also runs alone.

TSan cannot share a process with ASan, and takes the atomics of uninstrumented code for races. So
only the thread's module is built. It takes the place of its twin in nodes of pure Python.
"""

import os
import subprocess
import sys
import sysconfig
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import pytest

ROOT: Final = Path(__file__).parents[1]
SOURCE: Final = "eraft/_core/client/io_thread.pyx"
TESTS: Final = ("tests/hot/client/test_io_thread.py", "tests/net/clients/test_threaded_replies.py")
SUPPRESSIONS: Final = "race:rocksdict\ndeadlock:rocksdict\n"
"""RocksDB has threads too, and is not instrumented."""


def build(directory: Path) -> Path:
    """Return the path of the instrumented module."""
    source, module = directory / "io_thread.c", directory / "io_thread.so"
    cython = [sys.executable, "-m", "cython", "-3", "-X", "auto_pickle=False"]
    subprocess.check_call([*cython, SOURCE, "-o", source], cwd=ROOT)
    flags = ["-shared", "-fPIC", "-O1", "-g", "-fsanitize=thread"]
    subprocess.check_call(
        ["gcc", *flags, "-I", sysconfig.get_path("include"), source, "-o", module]
    )
    return module


def run_tests(path: str) -> int:
    """Run the tests with the module at this path. This process has the runtime of TSan."""
    del os.environ["LD_PRELOAD"]  # the guard of the tests, a child, needs none
    spec = spec_from_file_location("eraft._core.client.io_thread", path)
    module = sys.modules["eraft._pure.client.io_thread"] = module_from_spec(spec)
    spec.loader.exec_module(module)
    options = ["-q", "--capture=no", "--assert=plain"]  # it is too late to rewrite eraft
    return pytest.main([*options, "-k", "not cython and not starved", *TESTS])


def main() -> int:
    runtime = subprocess.check_output(["gcc", "-print-file-name=libtsan.so"], text=True).strip()
    with TemporaryDirectory() as directory:
        suppressions = Path(directory, "suppressions")
        suppressions.write_text(SUPPRESSIONS)
        # GCC's runtime does not expect addresses that are as random as those of newer kernels.
        command = [
            *("setarch", "--addr-no-randomize", "env", f"LD_PRELOAD={runtime}"),
            *("ERAFT_IMPL=python", "PYTHONMALLOC=malloc"),
            f"TSAN_OPTIONS=halt_on_error=1:suppressions={suppressions}",
            *(sys.executable, "-m", "tests.sanitize_threads", build(Path(directory))),
        ]
        return subprocess.call(command, cwd=ROOT)


if __name__ == "__main__":
    sys.exit(run_tests(sys.argv[1]) if sys.argv[1:] else main())
