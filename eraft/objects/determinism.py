"""A check of write methods for common sources of nondeterminism: clocks, randomness and defaults.

A write method must have the same effect on all members. `@write` calls `check` when a class is
defined, and `check` searches the method's bytecode. It cannot see into the functions that the
method calls. The members notice such a fault only later, when they compare their digests.
"""

from __future__ import annotations

import dis
import inspect
import os
import random
import secrets
import sys
import time
import uuid
from collections.abc import Iterator
from datetime import date, datetime
from types import BuiltinFunctionType, CodeType, FunctionType, MethodType
from typing import Any, Final

_CLOCKS: Final = (
    *(time.time, time.time_ns, time.monotonic, time.monotonic_ns, time.perf_counter),
    *(datetime.now, datetime.utcnow, datetime.today, date.today),
)
_DRAWS: Final = (
    *(uuid.uuid1, uuid.uuid4, os.urandom),
    *(getattr(random, it) for it in random.__all__ if it.islower()),
    *(getattr(secrets, it) for it in secrets.__all__ if it.islower() and it != "compare_digest"),
)
_FUNCTIONS: Final = (FunctionType, BuiltinFunctionType, MethodType)
_SEARCHED: Final = (time, random, secrets, uuid, os, sys.modules["datetime"], datetime, date)
"""The modules and classes that have those functions. Only their attributes are looked up, because a
lookup on any other object might run the program's code."""


def check(function: FunctionType) -> None:
    """Raise TypeError if a write method uses a clock or randomness, or has a mutable default."""
    method = function.__qualname__
    function = inspect.unwrap(function)
    for name, value in _globals_in(function.__code__, function.__globals__):
        if type(value) not in _FUNCTIONS:  # Comparing a proxy would run the program's code.
            continue
        if value in _CLOCKS:
            raise TypeError(f"{method} uses {name}, which differs between members: use `self.now`")
        if value in _DRAWS:
            raise TypeError(
                f"{method} uses {name}, which differs between members: use `self.new_id()`, or let"
                " the caller pass the value"
            )
    defaults = *(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()
    if any(isinstance(it, list | dict | set) for it in defaults):
        raise TypeError(f"{method} has a default that could change on some members only: use None")


def _globals_in(code: CodeType, namespace: dict[str, Any]) -> Iterator[tuple[str, object]]:
    """Yield the globals that some code loads, and the attributes that it loads of `_SEARCHED`."""
    name, value = "", None
    for instruction in dis.get_instructions(code):
        is_attribute = instruction.opname in ("LOAD_ATTR", "LOAD_METHOD")
        if instruction.opname == "LOAD_GLOBAL":
            name = instruction.argval
            value = namespace.get(name)
        elif is_attribute and any(value is it for it in _SEARCHED):
            name = f"{name}.{instruction.argval}"
            value = getattr(value, instruction.argval, None)
        else:
            value = None
        if value is not None:
            yield name, value
    for constant in code.co_consts:
        if isinstance(constant, CodeType):  # It is a lambda, a comprehension or an inner function.
            yield from _globals_in(constant, namespace)
