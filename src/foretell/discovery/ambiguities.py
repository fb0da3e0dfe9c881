"""The guesses of discovery that a person should confirm."""

from dataclasses import dataclass, field

from foretell.discovery.suggestions import Suggestion


@dataclass(frozen=True, slots=True)
class Ambiguity:
    """A guess, which matters to a commit that changes one of `paths`.

    `suggestion` would resolve it. If it's about a `source`, so does any line for that path.
    """

    text: str
    paths: tuple[str, ...]
    suggestion: Suggestion = field(default_factory=dict)
    source: str | None = None


def ask_if_deployed(path: str, reason: str) -> Ambiguity:
    """Return the ambiguity for something that looks deployable, but isn't planned."""
    return Ambiguity(
        f"Do you deploy {path}? The guess is no, because {reason}.", (path,), source=path
    )
