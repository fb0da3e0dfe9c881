"""The guesses of discovery that a person should confirm."""

from msgspec import field

from foretell.discovery.suggestions import Suggestion
from foretell.frozen import Frozen


class Ambiguity(Frozen):
    """An uncertain guess, such as whether `values-eu.yaml` is an environment.

    Attributes:
        paths: A report shows the ambiguity only if one of these has changed. The first is the
            subject of the guess.
        suggestion: The settings that would resolve it.
        source: The chart, overlay or manifest whose entry in `discovery.apps` resolves it, if any.
    """

    text: str
    paths: tuple[str, ...]
    suggestion: Suggestion = field(default_factory=Suggestion)
    source: str | None = None


def guess_not_deployed(path: str, reason: str) -> Ambiguity:
    """Return the ambiguity for something that looks deployable, but isn't planned."""
    return Ambiguity(
        f"Do you deploy {path}? Foretell assumes that you don't, because {reason}.",
        (path,),
        source=path,
    )
