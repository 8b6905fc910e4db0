"""Rewriting of Lua 5.1 bytecode, between the compiler and the first run.

`runtime.py` passes each compiled script through `rewrite`, which makes two changes.

Tail calls become ordinary calls. In a tail call such as `return redis.call(...)`, Lua forgets the
calling function, so an error could not tell its line. Redis does not have this problem, because its
`redis.call` is written in C.

A vararg function loses its fixed parameters. Lua 5.1.5 reserves no stack for the parameters that a
caller leaves out, and then writes beyond the stack (CVE-2014-5461). So `function(a, b, ...)`
becomes `function(...) local a, b = ...`, and each `...` in it becomes `select(3, ...)`.

The numbers in this file are those of the format that `string.dump` writes on a 64-bit machine. A
*word* is 4 bytes, and `pc` is the index of a word in a function's code.
"""

from array import array
from bisect import bisect_left
from dataclasses import dataclass
from struct import Struct
from typing import Final

from eraft import limits
from eraft.scripting.script import Stopped

SELECT: Final = b"..."
"""The global name under which rewritten code finds `select`, also while a library is loaded."""

_HEADER_BYTES: Final = 12
_INT: Final = Struct("=i")
_SIZE: Final = Struct("=q")
_NUMBER: Final = Struct("=d")

_NUMBER_TAG: Final = b"\3"
_STRING_TAG: Final = b"\4"
_CONSTANT_BYTES: Final = {0: 0, 1: 1, 3: 8}  # nil, boolean, number; a string tells its size

# An instruction has the opcode in bits 0-5, A in 6-13, and either C in 14-22 and B in 23-31, or Bx.
_OPCODE: Final = 0x3F
_A = 6
_C = 14
_B = 23
_BX = 14
_MOVE = 0
_LOADK = 1
_GETGLOBAL = 5
_CALL = 28
_TAILCALL = 29
_SETLIST = 34
_VARARG = 37
_JUMPS: Final = frozenset((22, 31, 32))  # JMP, FORLOOP, FORPREP
_MAX_BX: Final = (1 << 18) - 1
_JUMP_BIAS: Final = _MAX_BX >> 1
_MAX_REGISTERS: Final = 250

_NEEDS_ARG: Final = 4
"""The flag of a vararg function that never uses `...`. Such a function is safe, because Lua checks
the stack again when it makes the table `arg`."""

_SAFE_PARAMETERS: Final = 1
"""A vararg function with this many parameters is safe: Lua's check leaves one slot to spare."""

_SELECT_INSTRUCTIONS: Final = 5
_MIN_WORDS_WITH_DATA: Final = 511 * 50
"""A shorter function has only instructions. Only a table constructor with more items needs
an operand that does not fit into SETLIST, and is stored in a word of its own."""

_OPCODES: Final = bytes(byte & _OPCODE for byte in range(256))
_WITHOUT_TAIL_CALLS: Final = bytes(
    byte + _CALL - _TAILCALL if byte & _OPCODE == _TAILCALL else byte for byte in range(256)
)
"""A table for `translate` that turns TAILCALL into CALL in the first byte of an instruction."""


@dataclass(frozen=True, slots=True)
class Bytecode:
    """A rewritten chunk."""

    code: bytes
    had_tail_calls: bool
    """Whether a function in it had tail calls, so that recursion needs more stack than in Redis."""


def rewrite(dump: bytes) -> Bytecode:
    """Return the rewritten result of `string.dump`; `Stopped` if a function is too complex."""
    chunk = _Chunk(dump)
    chunk.rewrite_function(_HEADER_BYTES, is_main=True)
    return Bytecode(chunk.encode(), chunk.had_tail_calls)


class _Chunk:
    """The dump of a script. Most functions keep their size, and are changed in place."""

    def __init__(self, dump: bytes) -> None:
        self.had_tail_calls = False
        self._dump: Final = bytearray(dump)
        self._splices: Final[list[tuple[int, int, bytes]]] = []
        """Ranges of the dump and their replacements; they do not overlap."""
        self._edits = 0
        """How many jumps and uses of `...` the rewritten vararg functions have together."""

    def encode(self) -> bytes:
        parts: list[bytes] = []
        at = 0
        for start, end, replacement in sorted(self._splices):
            parts += (bytes(self._dump[at:start]), replacement)
            at = end
        return b"".join([*parts, self._dump[at:]])

    def rewrite_function(self, at: int, is_main: bool = False) -> int:
        """Rewrite the function at this offset, and return where it ends."""
        dump = self._dump
        # Skip the source's name, the first and last line, and four fields of one byte: the number
        # of upvalues, the number of parameters, the vararg flags, and the number of registers.
        code_at = self._after_string(at) + 12
        constants_at = self._after_words(code_at)
        if self._replace_tail_calls(code_at + 4, constants_at) and not is_main:
            self.had_tail_calls = True
        at = constants_at + 4
        for _ in range(self._int(constants_at)):
            size = _CONSTANT_BYTES.get(dump[at])
            at = self._after_string(at + 1) if size is None else at + 1 + size
        children_at = at
        at += 4
        for _ in range(self._int(children_at)):
            at = self.rewrite_function(at)
        lines_at = at
        at = self._after_words(at)
        count = self._int(at)
        at = at + 4
        scopes: list[int] = []
        for _ in range(count):  # local variables, and the instructions where they are valid
            at = self._after_string(at) + 8
            scopes += (at - 8, at - 4)
        parameters = dump[code_at - 3]
        flags = dump[code_at - 2]
        if flags and not flags & _NEEDS_ARG and parameters > _SAFE_PARAMETERS:
            self._remove_parameters(code_at, children_at, lines_at, scopes)
        count = self._int(at)
        at = at + 4
        for _ in range(count):  # names of upvalues
            at = self._after_string(at)
        return at

    def _replace_tail_calls(self, start: int, end: int) -> bool:
        """Replace the tail calls in a range of instructions; return whether there were any."""
        before = self._dump[start:end:4]
        after = before.translate(_WITHOUT_TAIL_CALLS)
        if len(before) > _MIN_WORDS_WITH_DATA:
            for pc in _data_words(array("I", self._dump[start:end])):
                after[pc] = before[pc]
        self._dump[start:end:4] = after
        return after != before

    def _remove_parameters(
        self, code_at: int, children_at: int, lines_at: int, scopes: list[int]
    ) -> None:
        """Rewrite one vararg function.

        The first three arguments are the offsets of its lists of instructions, of nested functions
        and of line numbers. Its constants end where the nested functions begin. `scopes` has the
        offsets at which the dump stores the first and last `pc` of each local variable.
        """
        dump = self._dump
        constants_at = self._after_words(code_at)
        parameters = dump[code_at - 3]
        registers = dump[code_at - 1]
        constants = self._int(constants_at)
        function = _VarargFunction(self._words(code_at), parameters, registers, constants)
        self._edits += len(function.uses) + len(function.jumps)
        if self._edits > limits.SCRIPT_VARARG_EDITS:
            raise Stopped(
                "its functions with parameters and '...' have more than "
                f"{limits.SCRIPT_VARARG_EDITS} jumps and uses of '...'"
            )
        code, lines = function.rewrite(self._words(lines_at))
        dump[code_at - 3] = 0  # parameters
        dump[code_at - 1] = registers + 3
        _INT.pack_into(dump, constants_at, constants + 2)
        for at in scopes:
            _INT.pack_into(dump, at, function.moved(self._int(at)))
        select = _STRING_TAG + _SIZE.pack(len(SELECT) + 1) + SELECT + b"\0"
        self._splices.extend(
            (
                (code_at, constants_at, _INT.pack(len(code)) + code.tobytes()),
                (children_at, children_at, select + _NUMBER_TAG + _NUMBER.pack(parameters + 1)),
                (lines_at, self._after_words(lines_at), _INT.pack(len(lines)) + lines.tobytes()),
            )
        )

    def _int(self, at: int) -> int:
        number: int = _INT.unpack_from(self._dump, at)[0]
        return number

    def _words(self, at: int) -> "array[int]":
        return array("I", self._dump[at + 4 : self._after_words(at)])

    def _after_words(self, at: int) -> int:
        """Return where a list of numbers ends, which take 4 bytes each."""
        return at + 4 + 4 * self._int(at)

    def _after_string(self, at: int) -> int:
        size: int = _SIZE.unpack_from(self._dump, at)[0]
        return at + 8 + size


class _VarargFunction:
    """The instructions of a function that loses its fixed parameters.

    The rewritten function uses three more registers, and two more constants: the name SELECT, and
    the first argument for `select`.
    """

    def __init__(self, code: "array[int]", parameters: int, registers: int, constants: int) -> None:
        data = _data_words(code)
        self.uses: Final = [pc for pc in _find(code, _VARARG) if pc not in data]
        self.jumps: Final = {pc for opcode in _JUMPS for pc in _find(code, opcode)} - data
        self._code: Final = code
        self._parameters: Final = parameters
        self._registers: Final = registers
        self._constants: Final = constants

    def moved(self, pc: int) -> int:
        """Return the new index of an instruction.

        One instruction is added at the start, and each earlier `...` has grown.
        """
        return 1 + pc + (_SELECT_INSTRUCTIONS - 1) * bisect_left(self.uses, pc)

    def rewrite(self, lines: "array[int]") -> tuple["array[int]", "array[int]"]:
        """Return the new instructions, and the line of each."""
        code = self._code
        if self._registers + 3 > _MAX_REGISTERS:
            raise Stopped(f"a function with '...' needs more than {_MAX_REGISTERS - 3} registers")
        if self.moved(len(code)) > _JUMP_BIAS or self._constants >= _MAX_BX:
            raise Stopped(f"a function with '...' has more than {_JUMP_BIAS} instructions")
        for pc in self.jumps:
            target = pc + 1 + (code[pc] >> _BX) - _JUMP_BIAS
            offset = self.moved(target) - self.moved(pc) - 1
            code[pc] = (code[pc] & ((1 << _BX) - 1)) | (offset + _JUMP_BIAS) << _BX
        for pc in reversed(self.uses):
            code[pc : pc + 1] = array("I", self._select(code[pc]))
            lines[pc : pc + 1] *= _SELECT_INSTRUCTIONS
        # This is `local a, b = ...`. Operand B of a VARARG is the number of its results plus 1.
        code.insert(0, _VARARG | (self._parameters + 1) << _B)
        lines.insert(0, lines[0])
        return code, lines

    def _select(self, vararg: int) -> list[int]:
        """Return the instructions that replace a VARARG."""
        target = vararg >> _A & 0xFF
        # This is the number of results plus 1, or 0 for all. Operand C of a CALL has the same form.
        results = vararg >> _B
        # A single result may go to a variable, with live registers above it. So that call is made
        # in the new registers.
        is_single = results == 2
        base = self._registers if is_single else target
        call = [
            _GETGLOBAL | base << _A | self._constants << _BX,
            _LOADK | (base + 1) << _A | (self._constants + 1) << _BX,
            _VARARG | (base + 2) << _A,
            _CALL | base << _A | results << _C,
        ]
        move = _MOVE | target << _A | base << _B
        # The instruction that takes an open list of results must directly follow the call. So there
        # the move comes first. It does nothing, and only keeps all replacements equally long.
        return [*call, move] if is_single else [move, *call]


def _find(code: "array[int]", opcode: int) -> list[int]:
    """Return the indexes of the words that have this opcode."""
    opcodes = code.tobytes()[::4].translate(_OPCODES)
    found = []
    pc = opcodes.find(opcode)
    while pc >= 0:
        found.append(pc)
        pc = opcodes.find(opcode, pc + 1)
    return found


def _data_words(code: "array[int]") -> set[int]:
    """Return the indexes of words that are no instructions: operands of a SETLIST with C = 0."""
    data: set[int] = set()
    for pc in _find(code, _SETLIST):
        if pc not in data and not code[pc] >> _C & 0x1FF:
            data.add(pc + 1)
    return data
