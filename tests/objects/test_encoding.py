"""The encodings of values and of keys."""

import enum
from collections import OrderedDict, namedtuple
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from uuid import UUID

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from eraft.objects import encoding, keys

SCALARS = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(),
    st.floats(allow_nan=False),
    st.text(),
    st.binary(),
    st.datetimes(timezones=st.sampled_from([None, UTC])).map(lambda it: it.replace(fold=0)),
    st.dates(),
    st.timedeltas(),
    st.decimals(allow_nan=False),
    st.uuids(),
)
VALUES = st.recursive(
    SCALARS,
    lambda inner: st.one_of(
        st.lists(inner),
        st.lists(inner).map(tuple),
        st.dictionaries(SCALARS | st.tuples(SCALARS), inner),
    ),
    max_leaves=8,
)
NUMBERS = st.one_of(
    st.booleans(),
    st.integers(-(2**64) + 1, 2**64 - 1),
    st.integers(2**60 - 3, 2**60 + 3),
    st.floats(allow_nan=False),
    st.sampled_from([0, 0.0, -0.0, 1, 1.0, 2.0**60]),
)
TEXTS = st.text("\0\1a\xff\U00010000", max_size=3)
BYTES = st.lists(st.sampled_from([0, 1, 255]), max_size=3).map(bytes)
COMPARABLE = [
    NUMBERS,
    TEXTS,
    BYTES,
    st.uuids(),
    st.lists(TEXTS, max_size=3).map(tuple),
    st.tuples(BYTES, st.lists(NUMBERS, max_size=2).map(tuple), TEXTS),
]


@pytest.mark.slow
@settings(deadline=None)
@given(VALUES)
def test_a_value_comes_back_with_its_types(value):
    data = encoding.encode(value)
    assert repr(encoding.decode(data)) == repr(value)
    assert encoding.encode(encoding.decode(data)) == data


@pytest.mark.parametrize(
    ("value", "data"),
    [
        ([None, True, -1, 1.5, "ä", b"a"], "96c0c3ffcb3ff8000000000000a2c3a4c40161"),
        ({"a": ()}, "81a16191c70000"),
        (-(2**64), "c70901ff0000000000000000"),
        (datetime(2027, 1, 2, 3, tzinfo=UTC), "c71902" + b"2027-01-02T03:00:00+00:00".hex()),
        (date(2027, 1, 2), "c70a03" + b"2027-01-02".hex()),
        (timedelta(milliseconds=-1), "c70504" + b"-1000".hex()),
        (Decimal("1.50"), "d605" + b"1.50".hex()),
        (UUID(int=1), "d806" + "00" * 15 + "01"),
    ],
)
def test_the_bytes_of_values_never_change(value, data):
    assert encoding.encode(value).hex() == data


@pytest.mark.parametrize(
    "value",
    [
        object(),
        {1},
        [frozenset()],
        OrderedDict(),
        namedtuple("Point", "x")(1),
        enum.IntEnum("Level", "LOW").LOW,
        (it for it in ()),
    ],
    ids=lambda it: type(it).__name__,
)
def test_a_value_that_would_not_come_back_is_refused(value):
    with pytest.raises(TypeError, match="eraft cannot encode a"):
        encoding.encode(value)


def test_a_value_that_contains_itself_is_refused():
    endless = []
    endless.append((endless,))
    with pytest.raises(ValueError, match="recursion"):
        encoding.encode(endless)


@pytest.mark.slow
@settings(deadline=None, max_examples=600)
@given(st.one_of(st.tuples(it, it) for it in COMPARABLE))
def test_keys_compare_as_in_python(pair):
    one, other = pair
    first, second = keys.encode(one), keys.encode(other)
    assert (first == second) == (one == other)
    assert (first < second) == (one < other)
    assert first == second or not first.startswith(second)


def test_the_bytes_of_keys_never_change():
    key = None, -1.5, 2**53 + 1, "a\0", b"", UUID(int=1)
    parts = "10", "204007ffffffffffff8000", "20c3400000000000008001", "306100ff0000", "400000"
    assert keys.encode(key).hex() == "60" + "".join(parts) + "50" + "00" * 15 + "01" + "00"


@pytest.mark.parametrize("key", [[1], (1, {}), float("nan"), 2**64, date(2027, 1, 1)], ids=repr)
def test_other_keys_are_refused(key):
    with pytest.raises((TypeError, ValueError), match="key"):
        keys.encode(key)
