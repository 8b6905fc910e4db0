"""Builds the compiled modules; everything else is in pyproject.toml.

ERAFT_ONLY=none        compiles nothing
ERAFT_OPTIMIZE=0       gcc's -O0 for all: builds faster, for tests of the packaging
ERAFT_TRACE=1          line tracing: for coverage, never for benchmarks
ERAFT_SANITIZE=1       ASan, UBSan and coverage counters: for `make sanitize` and `make fuzz`
"""

import json
import os
import runpy
from pathlib import Path
from zlib import crc32

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext
from setuptools.errors import CompileError, ExecError

ROOT = Path(__file__).parent
SOURCES = runpy.run_path(str(ROOT / "eraft" / "_sources.py"))
TRACE = os.environ.get("ERAFT_TRACE") == "1"
SANITIZE = os.environ.get("ERAFT_SANITIZE") == "1"
NOTHING = os.environ.get("ERAFT_ONLY") == "none"

# Nothing pickles a node's compiled classes, and the code for that would be a tenth of all.
COMMON = {"language_level": "3", "linetrace": TRACE, "auto_pickle": False}
# Without `binding` calls are cheaper, but functions have no signature for `inspect`.
PYX = {"boundscheck": False, "wraparound": False, "binding": False}
# A Python file keeps Python's semantics, and its C types come from its .pxd alone.
PY = {"annotation_typing": False, "nonecheck": True, "binding": False}
LIBRARY = {**PY, "binding": True, "auto_pickle": None}

STAMP = Path("eraft/_core/stamp.pyx")
COLD_ERRORS = "eraft/_core/cold_errors.h"
# Cython's own functions are compiled once, into this module, and not into each of the others.
UTILITY = "eraft._core.cython_utility"
FLAGS = ["-g0", "-fno-plt", "-Wno-misleading-indentation", "-include", COLD_ERRORS]
# Python files have no inner loops in C, and these passes would be a third of their build. Lower
# levels build as fast, but make a node up to a tenth slower: with -Os, each Py_DECREF is a call.
PY_FLAGS = ["-fno-gcse", "-fno-tree-vrp", "-fno-schedule-insns2", "-fno-expensive-optimizations"]
PY_FLAGS += ["-Wno-all"]  # the analysis for warnings is a tenth, and all of this C is generated
# No runtime is linked: `make sanitize` preloads that of GCC, and `make fuzz` that of atheris.
SANITIZER_FLAGS = [
    *("-O1", "-g1", "-fno-omit-frame-pointer"),
    *("-fsanitize=address,undefined,float-cast-overflow", "-fno-sanitize-recover=all"),
    *("-fsanitize-coverage=trace-pc", "-include", "tests/fuzz/block_counters.h"),
    "-DCYTHON_USE_FREELISTS=0",  # a free list hides a use after free
]


def extensions() -> list[Extension]:
    sources = [path.relative_to(ROOT) for path in SOURCES["sources"]()]
    modules = [path for path in sources if path.suffix in (".py", ".pyx")]
    modules.append(Path(*UTILITY.split(".")).with_suffix(".c"))
    return [extension(path, sources) for path in modules]


def directives(source: str) -> dict[str, bool]:
    if not source.endswith(".py"):
        return PYX
    return LIBRARY if source.startswith(("eraft/raft/", "eraft/storage/overlay")) else PY


def extension(path: Path, sources: list[Path]) -> Extension:
    macros = [("CYTHON_TRACE_NOGIL", "1"), ("CYTHON_USE_SYS_MONITORING", "0")] if TRACE else []
    is_stamp = path == STAMP
    if is_stamp:
        macros += [("ERAFT_SOURCES", f"{SOURCES['digest']()}UL"), ("ERAFT_TRACED", str(int(TRACE)))]
    flags = ["-O" + os.environ.get("ERAFT_OPTIMIZE", "2"), *FLAGS]
    flags += PY_FLAGS if path.suffix == ".py" else []
    return Extension(
        ".".join(path.with_suffix("").parts),
        [str(path)],
        depends=[str(source) for source in sources] if is_stamp else [COLD_ERRORS],
        define_macros=macros,
        extra_compile_args=SANITIZER_FLAGS if SANITIZE else flags,
    )


def touch_changed(sources: list[Path], record: Path) -> None:
    """Touch the sources that differ from those of the last build.

    Cython and setuptools go by the times of files, and `cp -p` or `mv` can turn those back.
    """
    before = json.loads(record.read_text()) if record.exists() else {}
    now = {str(path): crc32(path.read_bytes()) for path in sources}
    for name, crc in now.items():
        if before.get(name, crc) != crc:
            Path(name).touch()
    if before.keys() - now.keys():  # a removal changes the digest, but no file's time
        STAMP.touch()
    record.parent.mkdir(exist_ok=True)
    record.write_text(json.dumps(now))


class CythonBuildExt(build_ext):
    """Runs Cython when extensions are built, so that an sdist never sees the C files."""

    def run(self) -> None:
        from Cython.Build import cythonize

        touch_changed(SOURCES["sources"](), ROOT / "build" / "sources.json")
        self.parallel = self.parallel or os.cpu_count()
        self.extensions = [
            cythonized
            for kind in (PYX, PY, LIBRARY)
            for cythonized in cythonize(
                [it for it in self.extensions if directives(it.sources[0]) is kind],
                nthreads=self.parallel or 1,
                compiler_directives={**COMMON, **kind},
                shared_utility_qualified_name=UTILITY,
            )
        ]
        if self.inplace and self.extensions:
            self.remove_orphans()
        for extension in self.extensions:
            # What setuptools' own constructor would have added.
            extension._needs_stub = False
        try:
            super().run()
        except (CompileError, ExecError) as error:
            raise SystemExit(
                f"{error}\n\neraft's hot paths need a C compiler and Python's headers; on Debian: "
                "apt install gcc python3-dev\n"
                "ERAFT_ONLY=none installs it without them, in plain Python, which is slower"
            ) from error

    def remove_orphans(self) -> None:
        """Delete compiled modules whose source is gone, or plain Python now: they would hide it."""
        names = {extension.name for extension in self.extensions}
        for path in Path("eraft").rglob("*.so"):
            if ".".join([*path.parent.parts, path.name.partition(".")[0]]) not in names:
                path.unlink()


if __name__ == "__main__":  # Cython's processes import this file again, as of Python 3.14
    setup(ext_modules=[] if NOTHING else extensions(), cmdclass={"build_ext": CythonBuildExt})
