"""Set aside the documents that deployers may read differently, so that the others can be shown."""

import re
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from foretell.errors import AmbiguousYaml, InvalidRequest
from foretell.kubernetes.sources.objects import parse_objects
from foretell.kubernetes.sources.specs import GapScope, RenderGap
from foretell.model.digest import digest
from foretell.reasons import Reason
from foretell.text.yaml import load_documents

_DOCUMENT_START = re.compile(r"(?m)^(?=---[ \t]*+$)")
_MAX_ODD_DOCUMENTS = 20


@dataclass(frozen=True, slots=True)
class SplitStream:
    """`text` has the plain documents, on their own lines. Each other one has a gap.

    `values` are the other documents as Foretell reads them, so that their secrets can be masked.
    """

    text: str = field(repr=False)
    gaps: tuple[RenderGap, ...] = ()
    values: tuple[dict[str, Any], ...] = field(default=(), repr=False)


def split_off_odd_documents(text: str, source: str) -> SplitStream:
    """Return a YAML stream without the documents that aren't plain.

    Raises AmbiguousYaml if there are many, or if they can't be told apart from the others.
    """
    parts: list[str] = []
    gaps: list[RenderGap] = []
    values: list[dict[str, Any]] = []
    line_count = 0
    for document in _DOCUMENT_START.split(text):
        try:
            _check_document(document, source, line_count)
            parts.append(document)
        except AmbiguousYaml as error:
            if len(gaps) == _MAX_ODD_DOCUMENTS:
                raise
            try:
                loaded = [item.value for item in load_documents(document, source=source)]
            except InvalidRequest:
                raise error from None
            values += (value for value in loaded if isinstance(value, dict))
            gap = RenderGap(
                error.message,
                Reason.ODD_YAML,
                scope=GapScope.FINGERPRINT,
                fingerprint=digest("document", document),
            )
            gaps.append(gap)
            parts.append("\n" * document.count("\n"))
        line_count += document.count("\n")
    return SplitStream("".join(parts), tuple(gaps), tuple(values))


def _check_document(document: str, source: str, line_count: int) -> None:
    """Raise AmbiguousYaml with the line in the whole stream. Other errors are reported later."""
    with suppress(InvalidRequest):
        try:
            parse_objects(document, source)
        except AmbiguousYaml:
            parse_objects("\n" * line_count + document, source)
            raise
