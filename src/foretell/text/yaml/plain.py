"""Accept only the YAML that kubectl, Helm, kustomize and helmfile read as Foretell does.

Read manifests and values with these functions. See docs/adr/0038-accept-only-plain-yaml.md.
"""

import codecs
import re
from collections.abc import Collection, Mapping
from typing import Any

from foretell.errors import AmbiguousYaml
from foretell.text.yaml.parser import ParsedDocument
from foretell.text.yaml.reading import LoadedDocument, decode_text, load_documents

_AMBIGUOUS_LINE_START = re.compile(r"\n(?:%|---(?![ \t]*+(?:\n|\Z)|[ \t]++#))")
"""Matches a directive, or a separator that is followed by more than a comment."""
_AMBIGUOUS_CHARACTERS = "\r\x85\u2028\u2029\ufeff"
"""Line breaks at which the deployers don't split a stream, and the byte order mark."""


def load_plain_documents(
    text: str | bytes, *, source: str, cache: dict[str, list[ParsedDocument]] | None = None
) -> list[LoadedDocument]:
    """Return the documents that aren't empty. The arguments are those of `load_documents`.

    Raises AmbiguousYaml if a deployer may read something else, and InvalidRequest if it's invalid.
    """
    if isinstance(text, bytes):
        if text.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE, codecs.BOM_UTF32_BE)):
            raise AmbiguousYaml.at(f"{source}, line 1", "text that isn't UTF-8")
        text = decode_text(text, source)
    _check_lines(text, source)
    documents = load_documents(text, source=source, cache=cache)
    for document in documents:
        if ambiguity := document.ambiguity:
            raise AmbiguousYaml.at(f"{source}, line {ambiguity.line}", ambiguity.construct)
        # kubectl reads a stream of JSON only from the start of a file, and then nothing else.
        if not document.text and not (text.startswith("{") and "\n---" not in text):
            raise AmbiguousYaml.at(
                f"{source}, line {document.line}", "documents without a separator"
            )
    return documents


def load_plain_values(text: str | bytes, *, source: str) -> list[LoadedDocument]:
    """Like `load_plain_documents`, for a file of which some tools read only the first one."""
    documents = load_plain_documents(text, source=source)
    if documents and documents[0].number > 1:
        raise AmbiguousYaml.at(f"{source}, line {documents[0].line}", "an empty first document")
    return documents


def check_key_case(mapping: Mapping[str, Any], names: Collection[str], location: str) -> None:
    """Raise AmbiguousYaml for a key that differs from one of the `names` only in case.

    Go ignores the case of keys when it fills a struct, but not when it fills a map.
    """
    other_keys = {key.casefold() for key in mapping if key not in names}
    for name in names:
        if name.casefold() in other_keys:
            raise AmbiguousYaml.at(location, f"the key {name} in another case")


def _check_lines(text: str, source: str) -> None:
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
