"""Files of commands, as `eraft export` writes them and as other programs do."""

import gzip
import io

import pytest

from eraft.tools.backup import collection_pieces, command_reader
from eraft.tools.backup.command_reader import BEGIN_MARK, END_MARK, Damaged
from eraft.tools.cluster_client import admin

COMMANDS = [
    admin.encode("SET", "a", b"\r\n$3\r\n*3\r\n"),
    admin.encode("SET", b"\xff", ""),
    admin.encode("SET", "t", "x" * 50, "PXAT", 10**13),
    admin.encode("set", "", "no name", "EX", 5),
    admin.encode("ERAFT.RESTORE", "r", bytes(17) + b"a string"),
]
FILE = b"".join(COMMANDS)
EXPORT = BEGIN_MARK + FILE + END_MARK


def read(data: bytes) -> list[bytes]:
    found = command_reader.commands(io.BytesIO(data), "f", lambda _: None)
    return [
        command.data for commands in collection_pieces.assembled(found, "f") for command in commands
    ]


@pytest.mark.parametrize("read_bytes", [1, 7, 40, 10_000])
def test_commands_are_read_however_the_data_arrive(monkeypatch, read_bytes):
    monkeypatch.setattr(command_reader, "_READ_BYTES", read_bytes)
    assert read(FILE) == COMMANDS
    assert read(b"") == []
    assert read(EXPORT + b"\n" + EXPORT + b"\r\n\r\n") == 2 * COMMANDS


def test_an_export_that_is_cut_anywhere_is_refused():
    for size_bytes in range(1, len(EXPORT)):
        with pytest.raises(Damaged, match="not complete"):
            read(EXPORT[:size_bytes])


@pytest.mark.parametrize("read_bytes", [7, 10_000])
def test_a_file_that_ends_too_early_is_refused_with_the_offset(monkeypatch, read_bytes):
    monkeypatch.setattr(command_reader, "_READ_BYTES", read_bytes)
    offsets = [len(b"".join(COMMANDS[:n])) for n in range(len(COMMANDS))]
    for size_bytes in set(range(len(FILE))) - {*offsets}:
        offset = max(it for it in offsets if it < size_bytes)
        with pytest.raises(Damaged, match=f"^f: byte {offset}: this command is not complete"):
            read(FILE[:size_bytes])


@pytest.mark.parametrize(
    ("data", "complaint"),
    [
        (FILE + b"hello", f"byte {len(FILE)}: this is neither an RDB file.*hello"),
        (FILE + b"hello\n" * 9, f"byte {len(FILE)}: this is neither an RDB file.*hello"),
        (FILE[:20] + b"?" + FILE, "byte 0: this command is damaged"),
        (
            admin.encode("ERAFT.RESTORE", "r", b"\7" + bytes(16)),
            "the key b'r': this program does not",
        ),
        (admin.encode("ERAFT.RESTORE", "r"), "has not the arguments that it needs"),
        (
            b"SET a b\n",
            "byte 0: this is neither an RDB file nor a command that `eraft export` writes",
        ),
        (admin.encode("PING"), "byte 0: this is neither an RDB file"),
        (EXPORT.replace(b"\r\n", b"\n"), "byte 0: git or an editor has changed its line endings"),
        (EXPORT.replace(b"\n", b"\r\n"), "byte 0: git or an editor has changed its line endings"),
        (b"\xef\xbb\xbf" + EXPORT, "byte 0: an editor or a shell has saved it as text"),
        (BEGIN_MARK + FILE + EXPORT, "the export is not complete"),
        (FILE + END_MARK, "the export is not complete"),
        (gzip.compress(FILE), "byte 0: it is compressed: zcat FILE | eraft import -"),
    ],
)
def test_what_is_no_export_is_named(data, complaint):
    with pytest.raises(Damaged, match=complaint):
        read(data)
