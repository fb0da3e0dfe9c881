"""Check that the sources in `discovery.stacks.prepared` are in git.

    prepared:
      live/*/size.auto.tfvars: [tools/size.py]      the real script is tools/sizes.py

An edit of the real script then affects no stack, although it changes the prepared file.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from foretell.frozen import Frozen
from foretell.kubernetes.sources.files.both_revisions import BASE, HEAD, RepositoryFiles
from foretell.text.globs import expand_pattern

type PreparedList = Mapping[str, Sequence[str]]

PREPARED_KEY: Final = "discovery.stacks.prepared"
_ANY_FILE: Final = ("**",)


class MissingSource(Frozen):
    """A source that isn't in git, in the entry for the prepared files `pattern`."""

    pattern: str
    source: str

    def describe(self) -> str:
        return f"the source {self.source} isn't in git. Correct the entry {self.pattern}"


class SourceProblems(Frozen):
    """The missing sources of a change's head, and the entries that may miss one of its edits.

    Attributes:
        new: The change causes them.
        preexisting: Both revisions have them.
        real_sources: For each wrong entry of the base, whose list applies to the change: patterns
            for the files that it may have meant.
    """

    new: tuple[MissingSource, ...] = ()
    preexisting: tuple[MissingSource, ...] = ()
    real_sources: tuple[tuple[str, tuple[str, ...]], ...] = ()


def list_missing_sources(prepared: PreparedList, paths: frozenset[str]) -> list[MissingSource]:
    """Return the sources that match none of a repository's files and directories."""
    return [
        MissingSource(pattern, source)
        for pattern in sorted(prepared)
        for source in sorted(set(prepared[pattern]))
        if not expand_pattern(source, paths)
    ]


def compare_sources(old: PreparedList, new: PreparedList, files: RepositoryFiles) -> SourceProblems:
    """Check the base's list against the base's files, and the head's against the head's."""
    in_base = list_missing_sources(old, files.revisions[BASE].paths)
    in_head = list_missing_sources(new, files.revisions[HEAD].paths)

    still_wrong = {missing.pattern for missing in in_head}
    real_sources = {
        pattern: _ANY_FILE if pattern in still_wrong else tuple(new.get(pattern, ()))
        for pattern in (missing.pattern for missing in in_base)
    }
    return SourceProblems(
        new=tuple(missing for missing in in_head if missing not in in_base),
        preexisting=tuple(missing for missing in in_head if missing in in_base),
        real_sources=tuple(real_sources.items()),
    )
