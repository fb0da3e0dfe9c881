"""Check that the sources in `discovery.stacks.prepared` are in git.

    prepared:
      live/*/size.auto.tfvars: [tools/size.py]      the real script is tools/sizes.py

An edit of the real script then affects no stack, although it changes the prepared file.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from foretell.frozen import Frozen
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files.both_revisions import BASE, HEAD, RepositoryFiles
from foretell.text.globs import expand_pattern

type PreparedList = Mapping[str, Sequence[str]]

PREPARED_KEY: Final = "discovery.stacks.prepared"


class MissingSource(Frozen):
    """A source that isn't in git, in the entry for the prepared files `pattern`."""

    pattern: str
    source: str

    def describe(self) -> str:
        return f"the source {self.source} isn't in git. Correct the entry {self.pattern}"


class SourceProblems(Frozen):
    """The missing sources of a change's head.

    Attributes:
        new: The change causes them.
        preexisting: Both revisions have them.
    """

    new: tuple[MissingSource, ...] = ()
    preexisting: tuple[MissingSource, ...] = ()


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
    return SourceProblems(
        new=tuple(missing for missing in in_head if missing not in in_base),
        preexisting=tuple(missing for missing in in_head if missing in in_base),
    )


def add_head_sources(trusted: DiscoveryModel, head: DiscoveryModel) -> DiscoveryModel:
    """Return the trusted settings, with the sources that the head adds to their entries.

    So a change can correct a source and edit it. This gives a stack no other file of the job.
    """
    if trusted.stacks is None:
        return trusted

    prepared = {
        pattern: list(dict.fromkeys([*sources, *head.prepared_files.get(pattern, ())]))
        for pattern, sources in trusted.prepared_files.items()
    }
    stacks = trusted.stacks.model_copy(update={"prepared": prepared})
    return trusted.model_copy(update={"stacks": stacks})
