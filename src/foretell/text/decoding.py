r"""Turn the bytes of a user's file into text.

A file is UTF-8, unless a byte order mark says that it's UTF-16, as PowerShell's `>` writes it. The
mark isn't part of the text.

Use `decode_file` for text that is parsed or compared, because replacing invalid bytes can make two
different files equal. Use `decode_for_search` to look for names, references or secrets. Tools such
as helm get neither: they get the original bytes, so that they refuse what they always refuse.

>>> decode_file("kind: Pod\r\n".encode("utf-16"), "pod.yaml")
'kind: Pod\r\n'
>>> decode_for_search(b"\xef\xbb\xbfkind: Pod # caf\xe9\r\n")
'kind: Pod # caf�\n'
"""

import codecs
from collections.abc import Iterable, Iterator

import webencodings

from foretell.errors import InvalidRequest


def decode_file(content: bytes, source: str) -> str:
    """Return a file's exact text. Raises InvalidRequest, which calls the file `source`."""
    if content.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        raise InvalidRequest(f"{source} is UTF-32 text: save it as UTF-8")

    try:
        return _decode(content, errors="strict")
    except UnicodeDecodeError as error:
        line = error.object[: error.start].decode(error.encoding).count("\n") + 1
        raise InvalidRequest(
            f"{source}, line {line}: this isn't valid {error.encoding.upper()}. "
            "Save the file as UTF-8"
        ) from None


def decode_for_search(content: bytes) -> str:
    """Return a file's text with LF line endings, and with U+FFFD for invalid bytes."""
    return _decode(content, errors="replace").replace("\r\n", "\n")


def decode_chunks_for_search(chunks: Iterable[bytes]) -> Iterator[str]:
    """Like `decode_for_search`, for a file that is too large to read at once. CRLF stays."""
    texts: Iterator[str]
    texts, _ = webencodings.iter_decode(chunks, webencodings.UTF8, "replace")
    return texts


def is_utf16(content: bytes) -> bool:
    """Return whether a file is UTF-16, which some tools refuse or read only in part."""
    return content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))


def _decode(content: bytes, errors: str) -> str:
    text: str
    text, _ = webencodings.decode(content, webencodings.UTF8, errors)
    return text
