"""A text is found in a job, however its producer has escaped it."""

import json
from base64 import b64encode

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft.jobs import browsing
from eraft.jobs.declaration import unescaped
from eraft.jobs.libraries import LIBRARIES
from eraft.jobs.sources import InHash, State
from tests.jobs.payloads import celery, laravel


def search(library: str, job: bytes, wanted: str) -> list[dict]:
    reads = browsing.step(LIBRARIES[library], [InHash(State.ACTIVE, b"k")], None, wanted.encode())
    next(reads)
    with pytest.raises(StopIteration) as end:
        reads.send([(b"0", [b"tag", job])])
    return end.value.value.jobs


@pytest.mark.parametrize(
    ("library", "job", "wanted"),
    [
        ("unknown", rb'{"url":"https:\/\/example.org\/"}', "https://example.org/"),
        ("unknown", rb'"M\u00FCller \u002B \uD83D\uDE00"', "Müller + 😀"),
        ("unknown", rb'"M\u00FCller"', r"M\u00FCller"),
        ("unknown", b'\x0a"\xff\\\x12' + rb'{"a":"Smith \u0026 Sons"}' + b"\\", "Smith & Sons"),
        ("unknown", json.dumps(json.dumps(['"Müller"'])).encode(), '"Müller"'),
        ("unknown", rb'"\u0041nna"', "Anna"),
        ("laravel", laravel(r"App\new"), r"App\new"),
        ("celery", celery({"user_id": 4711}), '"user_id": 4711'),
        ("celery", celery({"user_id": 4711}), '"user_id":4711'),
        ("celery", b'{"a":1,"body":"%b"}' % b64encode(rb'{"args":["a\/b"]}'), "a/b"),
    ],
)
def test_a_text_is_found_and_another_one_is_not(library: str, job: bytes, wanted: str) -> None:
    assert (len(search(library, job, wanted)), search(library, job, wanted + "?")) == (1, [])


@pytest.mark.slow
@given(st.text('\\"/un0\n\x00ü😀'), st.booleans(), st.binary())
def test_escapes_are_decoded_behind_any_bytes(text: str, is_ascii: bool, noise: bytes) -> None:
    payload = noise + b" " + json.dumps(text, ensure_ascii=is_ascii).encode()
    assert unescaped(payload).endswith(f' "{text}"'.encode())
