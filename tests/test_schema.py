"""Records are read as their fields say, and written so that older versions can read them."""

from dataclasses import dataclass
from struct import Struct
from typing import Annotated, NamedTuple

import pytest

from eraft import schema
from eraft.errors import ProtocolError
from eraft.schema import Codec, Since, array, optional, whole


class Part(NamedTuple):
    start: int
    end: int


PART = Codec(Part)


@dataclass(slots=True, frozen=True)
class Disk:
    node_id: Annotated[int, whole(1, 9)]
    full: bool
    parts: Annotated[tuple[Part, ...], array(PART.read_array, 2)] = ()
    owner: Annotated[str | None, optional(schema.name)] = None
    zone: Annotated[str, Since(schema.VERSION)] = ""
    speed: Annotated[int, Since(schema.VERSION + 1)] = 0


DISK = Codec(Disk)
FORM = {"node_id": 3, "full": False, "parts": [[1, 2]], "owner": None}


def test_fields_that_came_later_may_be_missing() -> None:
    assert DISK.read(FORM, "disk") == Disk(3, False, (Part(1, 2),))
    assert DISK.read({**FORM, "zone": "a", "speed": 5}, "disk").speed == 5


def test_a_field_is_written_from_its_version_on_or_if_it_says_something() -> None:
    old = b'{"node_id":3,"full":false,"parts":[[1,2]],"owner":null'
    disk = Disk(3, False, (Part(1, 2),))
    assert schema.dumps(disk, version=0) == old + b"}"
    assert schema.dumps(disk) == old + b',"zone":""}'
    assert schema.dumps(disk, version=schema.VERSION + 1) == old + b',"zone":"","speed":0}'
    assert schema.dumps(Disk(3, False, speed=1)).endswith(b',"speed":1}')


@pytest.mark.parametrize(
    ("form", "complaint"),
    [
        ([], "disk: must be an object, not an array"),
        ({**FORM, "more": 1}, "disk: unknown field 'more'"),
        ({"full": True}, "disk: no field 'node_id'"),
        ({**FORM, "node_id": 10}, "disk: node_id: must be from 1 to 9, not 10"),
        ({**FORM, "node_id": True}, "disk: node_id: must be a whole number, not True"),
        ({**FORM, "full": 1}, "disk: full: must be true or false, not 1"),
        ({**FORM, "owner": "a b"}, "disk: owner: only letters"),
        ({**FORM, "parts": [[1]]}, "disk: parts: 1 fields, not 2: start, end"),
        ({**FORM, "parts": [[1, 2, 3]]}, "disk: parts: 3 elements, at most 2"),
        ({**FORM, "parts": [[1, -2]]}, "disk: parts: end: must be from 0"),
        ({**FORM, "parts": [[1, 2]] * 3}, "disk: parts: 3 elements, at most 2"),
    ],
)
def test_a_refusal_names_record_field_and_value(form: object, complaint: str) -> None:
    with pytest.raises(ProtocolError) as error:
        DISK.read(form, "disk")
    assert str(error.value).startswith(complaint)


def test_a_field_without_a_reader_is_refused_at_once() -> None:
    @dataclass
    class Unclear:
        sizes: list[int]

    with pytest.raises(KeyError):
        Codec(Unclear)


def test_binary_data_must_have_the_size_of_its_layout_unless_that_is_a_head() -> None:
    pair = Struct("BB")
    assert schema.unpack(pair, b"\1\2", "pair") == (1, 2)
    assert schema.unpack(pair, b"\1\2\3", "pair", is_head=True) == (1, 2)
    with pytest.raises(ProtocolError, match="pair of 3 bytes instead of 2"):
        schema.unpack(pair, b"\1\2\3", "pair")
    with pytest.raises(ProtocolError, match="pair of 1 bytes instead of 2 or more"):
        schema.unpack(pair, b"\1", "pair", is_head=True)
