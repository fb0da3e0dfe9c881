"""The guesses of discovery that a person should confirm."""

import re

from msgspec import field

from foretell.discovery.graph import SourceGraph
from foretell.discovery.suggestions import Suggestion
from foretell.frozen import Frozen
from foretell.text.paths import list_parents

_TOP_LEVEL_KEY = re.compile(r"""(?m)^["']?(\w++)""")


class UnplannedPath(Frozen):
    """A path that is guessed not to be deployed.

    Attributes:
        inputs: The files at or below it that it would read.
        is_aggregate: It only lists kustomizations below it, and leaves their objects as they are.
    """

    path: str
    inputs: frozenset[str]
    is_aggregate: bool


class Ambiguity(Frozen):
    """An uncertain guess, such as whether `values-eu.yaml` is an environment.

    Attributes:
        paths: A report shows the ambiguity only if one of these has changed. The first is the
            subject of the guess.
        suggestion: The settings that would resolve it.
        source: The chart, overlay or manifest whose entry in `discovery.apps` resolves it, if any.
        unplanned: Set if the guess is that a path isn't deployed, which a render can disprove.
        is_unused_file: The guess is that no target loads a values file.
    """

    text: str
    paths: tuple[str, ...]
    suggestion: Suggestion = field(default_factory=Suggestion)
    source: str | None = None
    unplanned: UnplannedPath | None = None
    is_unused_file: bool = False


def guess_not_deployed(graph: SourceGraph, path: str, reason: str) -> Ambiguity:
    """Return the ambiguity for something that looks deployable, but isn't planned."""
    layout = graph.layout
    reachable = graph.find_reach(path).paths
    inputs = frozenset(
        file
        for file in layout.files.list_files(path)
        if file in reachable or layout.find_chart(file) is not None
    )
    return Ambiguity(
        f"Do you deploy {path}? Foretell assumes that you don't, because {reason}.",
        (path,),
        source=path,
        unplanned=UnplannedPath(path, inputs, is_aggregate=_is_aggregate(graph, path)),
    )


def _is_aggregate(graph: SourceGraph, path: str) -> bool:
    layout = graph.layout
    file = layout.kustomizations.get(path)
    if file is None:
        return False

    keys = set(_TOP_LEVEL_KEY.findall(layout.files.read(file))) - {"apiVersion", "kind"}
    parts = set(layout.list_parts(path)) - {file}
    return keys == {"resources"} and all(
        part in layout.kustomizations and path in list_parents(part) for part in parts
    )
