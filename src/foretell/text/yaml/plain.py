"""Accept only the YAML that kubectl, Helm, kustomize and helmfile read as Foretell does.

These tools use two YAML libraries, and each splits a stream in its own way. If one of them read
other objects than Foretell, a pull request could deploy something that no policy rule has checked.
*Plain* YAML has none of the syntax on which they disagree, such as `%YAML` or `--- {kind: Pod}`.

Read manifests and values with these functions. See ADR 6.
"""

import re
from collections.abc import Collection, Mapping
from typing import Any

from foretell.errors import AmbiguousYaml
from foretell.text.decoding import decode_file, is_utf16
from foretell.text.yaml.documents import ParsedDocument
from foretell.text.yaml.reading import LoadedDocument, load_documents

_AMBIGUOUS_LINE_START = re.compile(r"\n(?:%|---(?![ \t]*+(?:\n|\Z)|[ \t]++#))")
"""Matches a directive, or a separator that is followed by more than a comment."""
_AMBIGUOUS_CHARACTERS = "\r\x85\u2028\u2029\ufeff"
"""Line breaks at which the tools don't split a stream, and the byte order mark."""


def load_plain_documents(
    text: str | bytes, *, source: str, cache: dict[str, list[ParsedDocument]] | None = None
) -> list[LoadedDocument]:
    """Return the documents that aren't empty. The arguments are those of `load_documents`.

    Raises AmbiguousYaml if a tool may read something else, and InvalidRequest if it's invalid.
    """
    if isinstance(text, bytes):
        text = decode_plain_yaml(text, source)
    _check_lines(text, source)

    documents = load_documents(text, source=source, cache=cache)
    is_json_stream = _is_json_stream(text)
    for document in documents:
        if ambiguity := document.ambiguity:
            raise AmbiguousYaml.at(f"{source}, line {ambiguity.line}", ambiguity.construct)
        lacks_separator = not document.text  # see `LoadedDocument.text`
        if lacks_separator and not is_json_stream:
            raise AmbiguousYaml.at(
                f"{source}, line {document.line}", "documents without a separator"
            )
    return documents


def decode_plain_yaml(content: bytes, source: str) -> str:
    """Like `decode_file`, but raise AmbiguousYaml for UTF-16 with more than one document.

    Kustomize looks for separators in the bytes, so it silently reads only the first document of
    such a file, while kubectl and Argo CD read them all.
    """
    text = decode_file(content, source)
    if is_utf16(content):
        documents = load_documents(text, source=source)
        if b"\n---" in content or any(document.number > 1 for document in documents):
            raise AmbiguousYaml.at(source, "several documents in UTF-16")
    return text


def load_plain_values(text: str | bytes, *, source: str) -> list[LoadedDocument]:
    """Like `load_plain_documents`, but also reject content after an empty first document.

    Some tools read only the first document of a values file, and would find no values. UTF-16 is
    rejected too: Helm 3 reads it, but Helm 4 and helmfile usually don't.
    """
    if isinstance(text, bytes) and is_utf16(text):
        raise AmbiguousYaml.at(source, "UTF-16")

    documents = load_plain_documents(text, source=source)
    if documents and documents[0].number > 1:
        raise AmbiguousYaml.at(f"{source}, line {documents[0].line}", "an empty first document")
    return documents


def check_key_case(mapping: Mapping[str, Any], names: Collection[str], location: str) -> None:
    """Raise AmbiguousYaml for a key that differs from one of the `names` only in case.

    Go ignores the case of keys when it fills a struct, but not when it fills a map. So a tool may
    read `Resources:` as `resources:`, while Foretell would overlook it.
    """
    other_keys = {key.casefold() for key in mapping if key not in names}
    for name in names:
        if name.casefold() in other_keys:
            raise AmbiguousYaml.at(location, f"the key {name} with different capitalization")


def _is_json_stream(text: str) -> bool:
    """Return whether kubectl reads the whole file as concatenated JSON, which needs no `---`."""
    return text.startswith("{") and "\n---" not in text


def _check_lines(text: str, source: str) -> None:
    """Raise AmbiguousYaml if the tools may split the text into different lines or documents."""
    # With a leading "\n", the first line matches like any other, and lines count from 1.
    lines = "\n" + text.removeprefix("\ufeff").replace("\r\n", "\n")
    for character in _AMBIGUOUS_CHARACTERS:  # much faster than a regular expression
        if (position := lines.find(character)) >= 0:
            line = lines.count("\n", 0, position)
            raise AmbiguousYaml.at(
                f"{source}, line {line}", f"the character U+{ord(character):04X}"
            )

    if match := _AMBIGUOUS_LINE_START.search(lines):
        line = lines.count("\n", 0, match.end())
        construct = "a directive" if "%" in match[0] else "text after ---"
        raise AmbiguousYaml.at(f"{source}, line {line}", construct)
