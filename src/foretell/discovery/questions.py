"""The guesses of discovery that a person should confirm."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class Question:
    """A guess, and how to correct it. It matters to a commit that changes one of `paths`.

    `answer` has `discovery` settings that would settle it, as values or as a line of YAML.
    """

    text: str
    paths: tuple[str, ...]
    answer: Mapping[str, Any]


def ask_if_deployed(path: str, reason: str) -> Question:
    """Return the question for something that looks deployable, but isn't planned."""
    return Question(
        f"Do you deploy {path}? The guess is no, because {reason}. To plan it, add it to "
        "`discovery.include` in the inventory. Otherwise, add it to `discovery.exclude`.",
        (path,),
        {"include": [path]},
    )
