"""Bytes become text as their byte order mark says."""

import codecs

import pytest

from foretell.errors import InvalidRequest
from foretell.text.decoding import decode_chunks_for_search, decode_file, decode_for_search

TEXT = "a: é\r\nb: 日\n"
CONTENTS = (
    TEXT.encode(),
    TEXT.encode("utf-8-sig"),
    codecs.BOM_UTF16_LE + TEXT.encode("utf-16-le"),
    codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"),
)


@pytest.mark.parametrize("content", CONTENTS)
def test_each_encoding_gives_the_same_text(content: bytes) -> None:
    assert decode_file(content, "f") == TEXT
    assert decode_for_search(content) == "a: é\nb: 日\n"
    assert "".join(decode_chunks_for_search(bytes([byte]) for byte in content)) == TEXT


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"a: 1\nb: caf\xe9\n", "f, line 2: this isn't valid UTF-8. Save the file as UTF-8"),
        (CONTENTS[2] + b"x", "f, line 3: this isn't valid UTF-16-LE. Save the file as UTF-8"),
        (TEXT.encode("utf-32"), "f is UTF-32 text: save it as UTF-8"),
    ],
)
def test_invalid_bytes_are_refused_with_their_line(content: bytes, message: str) -> None:
    with pytest.raises(InvalidRequest) as error:
        decode_file(content, "f")
    assert error.value.message == message
