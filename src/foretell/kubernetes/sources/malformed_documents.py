"""Set aside the documents that deployers may read differently, so that the others can be shown."""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any

from foretell.errors import AmbiguousYaml, InvalidRequest
from foretell.kubernetes.sources.objects import parse_objects
from foretell.kubernetes.sources.problems import ProblemScope, RenderProblem, UnreadableDeployers
from foretell.model.digest import digest
from foretell.reasons import Reason
from foretell.text.yaml import load_documents

_DEPLOYER_API = re.compile(r"argoproj\.io/|fluxcd\.")
_DOCUMENT_START = re.compile(r"(?m)^(?=---[ \t]*+$)")
_MAX_MALFORMED_DOCUMENTS = 20


@dataclass(frozen=True, slots=True)
class SplitStream:
    """`text` has the plain documents, on their own lines. Each other one has a render problem.

    `values` are the other documents as Foretell reads them, so that their secrets can be masked.
    """

    text: str = field(repr=False)
    problems: tuple[RenderProblem, ...] = ()
    values: tuple[dict[str, Any], ...] = field(default=(), repr=False)


def split_off_malformed_documents(
    text: str, source: str, options: Sequence[object] = ()
) -> SplitStream:
    """Return a YAML stream without the documents that aren't plain.

    `options` are the settings that decide whether and where a document is deployed.
    Raises AmbiguousYaml if there are many, or if they can't be told apart from the others.
    """
    parts: list[str] = []
    problems: list[RenderProblem] = []
    values: list[dict[str, Any]] = []
    line_count = 0
    for document in _DOCUMENT_START.split(text):
        try:
            _check_document(document, source, line_count)
            parts.append(document)
        except AmbiguousYaml as error:
            if len(problems) == _MAX_MALFORMED_DOCUMENTS:
                raise
            try:
                loaded = [item.value for item in load_documents(document, source=source)]
            except InvalidRequest:
                raise error from None
            values += (value for value in loaded if isinstance(value, dict))
            problem = RenderProblem(
                error.message,
                Reason.MALFORMED_YAML,
                scope=ProblemScope.FINGERPRINT,
                fingerprint=digest("document", document, options),
            )
            problems.append(add_hidden_deployers(problem, document))
            parts.append("\n" * document.count("\n"))
        line_count += document.count("\n")
    return SplitStream("".join(parts), tuple(problems), tuple(values))


def add_hidden_deployers(problem: RenderProblem, text: str) -> RenderProblem:
    """Return `problem` plus the Flux and Argo CD objects that a malformed text seems to have.

    What these deploy can change although the text doesn't.
    """
    deployers = []
    with suppress(InvalidRequest):
        for document in load_documents(text, source=problem.file):
            value = document.value
            if isinstance(value, dict) and _DEPLOYER_API.search(str(value.get("apiVersion"))):
                deployers.append(value)
    return (
        replace(problem, cause=UnreadableDeployers(tuple(deployers)), scope=ProblemScope.SOURCE)
        if deployers
        else problem
    )


def _check_document(document: str, source: str, line_count: int) -> None:
    """Raise AmbiguousYaml with the line in the whole stream. Other errors are reported later."""
    with suppress(InvalidRequest):
        try:
            parse_objects(document, source)
        except AmbiguousYaml:
            parse_objects("\n" * line_count + document, source)
            raise
