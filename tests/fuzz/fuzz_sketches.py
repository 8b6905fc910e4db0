"""Fuzz target for HyperLogLog: any string is a sketch to both twins, or to neither."""

from typing import Final

from eraft._core.kv import hyperloglog as compiled
from eraft._pure.kv import hyperloglog as pure
from tests.fuzz.inputs import Target, number, steps
from tests.fuzz.oracle import same

_TWINS: Final = compiled, pure
_ERRORS: Final = ("ValueError",)
_DENSE: Final = pure.raise_to(pure.EMPTY, bytes(pure.REGISTERS), True)


def _registers(twin, sketch: bytes) -> tuple[bytes, list[int]]:
    registers = bytearray(pure.REGISTERS)
    twin.merge(registers, sketch)
    return bytes(registers), twin.histogram(registers)


def _add(sketch: bytes, argument: bytes) -> bytes:
    elements = [b"%b%d" % (argument, it) for it in range(number(argument) % 100)]
    same(_TWINS, lambda twin: twin.add(sketch, elements), errors=_ERRORS)
    try:
        return compiled.add(sketch, elements) or sketch
    except ValueError:
        return sketch


def _merge(sketch: bytes, argument: bytes) -> bytes:
    registers = argument.rjust(pure.REGISTERS, b"\0")
    same(_TWINS, lambda twin: twin.raise_to(sketch, registers, False), errors=_ERRORS)
    return sketch


def _overwrite(sketch: bytes, argument: bytes) -> bytes:
    at = number(argument) % len(sketch)
    part = argument.lstrip(b"0123456789")
    return sketch[:at] + part + sketch[at + len(part) :]


_ACTIONS: Final = {
    b"a": _add,
    b"m": _merge,
    b"o": _overwrite,
    b"s": lambda _, argument: pure.EMPTY[: pure.HEADER_BYTES] + argument,
    b"c": lambda sketch, argument: sketch[: 1 + number(argument)],
    b"d": lambda _, __: _DENSE,
}


def check(data: bytes) -> None:
    sketch = pure.EMPTY
    for action, argument in list(steps(data, _ACTIONS))[:12]:
        sketch = action(sketch, argument)
    same(_TWINS, lambda twin: _registers(twin, sketch), errors=_ERRORS)


TARGET: Final = Target(
    check,
    [
        b"|~a1|~a99|~a98 more|~m\1\1\1\1\1\2\0\x20|~m\x21",
        b"|~s\x7f\xfe\x80|~a5|~s\x83\x7f\xf9\x80\x00|~a7|~m\1\1",
        b"|~a30|~o17\xff|~a3|~c20|~a3",
        b"|~s" + b"\x7f\xff" * 300 + b"\xff|~a2|~m\1",
        b"|~s" + b"\x00\x80" * 950 + b"\x78\x93|~a99|~a99 and|~a99 more|~a99 ones|~a99 still",
        b"|~d|~a50|~o12303\xff|~m\x3f|~o4\1|~a1",
    ],
    mutations=100,
)
