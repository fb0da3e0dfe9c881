"""Remove the ambiguous documents from a YAML stream, so that the others can still be compared.

kubectl, Helm and kustomize disagree about some YAML, so a plan could show other objects than the
cluster gets. Foretell refuses such *malformed* YAML with AmbiguousYaml. But one malformed ConfigMap
shouldn't hide the rest of a chart. So it's replaced with a `RenderProblem`, whose fingerprint shows
whether the pull request changes that document.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from foretell.errors import AmbiguousYaml, InvalidRequest
from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.sources.objects import parse_objects
from foretell.kubernetes.sources.problems import ProblemScope, RenderProblem, UnreadableDeployers
from foretell.model.digest import digest
from foretell.reasons import Reason
from foretell.text.yaml import load_documents

_DEPLOYER_API = re.compile(r"argoproj\.io/|fluxcd\.")
_DOCUMENT_START = re.compile(r"(?m)^(?=---[ \t]*+$)")
_MAX_MALFORMED_DOCUMENTS = 20


class SplitStream(Frozen):
    """A YAML stream without its malformed documents.

    Attributes:
        text: The stream, with blank lines in place of those documents to keep the line numbers.
        problems: One for each removed document.
        values: One possible reading of the removed documents, so that their secrets can be masked.
    """

    text: NoRepr[str]
    problems: tuple[RenderProblem, ...] = ()
    values: NoRepr[tuple[dict[str, Any], ...]] = ()


def split_off_malformed_documents(
    text: str, source: str, options: Sequence[object] = ()
) -> SplitStream:
    """Replace each malformed document of a stream with a problem.

    Args:
        source: The name of the stream in messages.
        options: The settings that decide whether a document is deployed, such as skipping hooks.
            They're in the fingerprint, because changing them affects an unchanged document.

    Raises:
        AmbiguousYaml: Too many documents are malformed, or one can't be parsed by itself.
    """
    kept: list[str] = []
    problems: list[RenderProblem] = []
    values: list[dict[str, Any]] = []
    lines_before = 0

    for document in _DOCUMENT_START.split(text):
        try:
            _check_document(document, source, lines_before)
            kept.append(document)
        except AmbiguousYaml as error:
            if len(problems) == _MAX_MALFORMED_DOCUMENTS:
                raise
            try:
                loaded = [parsed.value for parsed in load_documents(document, source=source)]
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
            kept.append("\n" * document.count("\n"))
        lines_before += document.count("\n")
    return SplitStream("".join(kept), tuple(problems), tuple(values))


def add_hidden_deployers(problem: RenderProblem, text: str) -> RenderProblem:
    """Attach the Flux and Argo CD objects that a malformed text seems to contain to its problem.

    The directory of an unreadable Application can change while its text stays the same. So such a
    problem is no longer limited to that text.
    """
    deployers = []
    with suppress(InvalidRequest):
        for document in load_documents(text, source=problem.file):
            value = document.value
            if isinstance(value, dict) and _DEPLOYER_API.search(str(value.get("apiVersion"))):
                deployers.append(value)

    if not deployers:
        return problem
    return replace(problem, cause=UnreadableDeployers(tuple(deployers)), scope=ProblemScope.SOURCE)


def _check_document(document: str, source: str, lines_before: int) -> None:
    """Raise AmbiguousYaml if a document is malformed. Other errors are reported later."""
    with suppress(InvalidRequest):
        try:
            parse_objects(document, source)
        except AmbiguousYaml:
            # Fail again with padding, so that the error has the line number in the whole stream.
            parse_objects("\n" * lines_before + document, source)
            raise
