"""The details that an agent returns besides its diffs."""

from collections.abc import Set
from dataclasses import dataclass, field

from foretell.model.diagnostic import ABOUT_DESTINATION, Diagnostic
from foretell.model.names import TargetNames
from foretell.model.revision import NOT_COMPARED, ComparedRevisions
from foretell.reasons import Reason


@dataclass(frozen=True, slots=True)
class Phase:
    """A part of an agent's work and how long it took, to explain a timeout."""

    name: str
    seconds: float


@dataclass(frozen=True, slots=True)
class SourceUse:
    """The changed `files` that a Flux or Argo CD object may read. `deployer` is its title.

    `paths` are the directories, charts and values files that it names, and `namespace` is where it
    deploys them. Each may be a template. `revision` is set if it tracks another branch or a tag of
    this repository, and `missing_source` if no file defines its GitRepository. If Foretell can't
    follow it, `diagnostic` says why. `excluded_files` are the changed files that it leaves out
    on purpose.

    Attributes:
        may_read_mirror: It reads a repository that has this one's name, on another host.
        passes_values: It has Helm values or Jsonnet variables besides the files in `paths`.
    """

    files: tuple[str, ...]
    deployer: str
    paths: tuple[str, ...] = ()
    revision: str = ""
    namespace: str = ""
    diagnostic: Diagnostic | None = None
    missing_source: str = ""
    excluded_files: tuple[str, ...] = ()
    may_read_mirror: bool = False
    passes_values: bool = False

    @property
    def main_path(self) -> str | None:
        """The directory or chart of its first source, without the values files."""
        return self.paths[0] if self.paths else None

    @property
    def has_other_source(self) -> bool:
        """Whether the planned revision can stand in for its source."""
        return bool(self.revision or self.missing_source)

    @property
    def is_replaced_by_listing(self) -> bool:
        """Whether an entry for its path in `discovery.apps` provides all that a plan lacks."""
        lacks_only_destination = (
            self.diagnostic is None or self.diagnostic.reason in ABOUT_DESTINATION
        )
        return lacks_only_destination and not self.passes_values


@dataclass(frozen=True, slots=True, order=True)
class RemoteVersion:
    """The version of a chart, a repository or a file that a render has fetched. Never show `url`.

    `follows` is the range, tag or branch that has resolved to it, if that can move.
    """

    url: str = field(repr=False)
    version: str
    follows: str = ""


@dataclass(frozen=True, slots=True)
class RemoteChange:
    """A version that only the proposed side fetches. It has no URL, so that it can be stored.

    `before` is the version that the current side fetches from the same URL, or None. `can_move`
    means that `after` comes from a range, a tag or a branch.
    """

    before: str | None
    after: str
    can_move: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """What an invocation has found out, besides its results.

    A server stores it as one JSON value, so mask each text. A new field needs no migration.
    """

    failure: str = ""
    """Why the plan can't be applied. The results are still shown, and the target is errored."""
    diagnostics: tuple[Diagnostic, ...] = ()
    """Why a result is unknown, in whole or in part, and what was assumed."""
    notes: tuple[str, ...] = ()
    """Other sentences for the report. They don't repeat a diagnostic."""
    is_affected: bool = True
    """False if it's proven that both sides have the same inputs, so that nothing was rendered."""
    matches_target_branch: bool = False
    """True if it's proven that a pull request doesn't cause the diff. The engine sets this."""
    changed_files: tuple[str, ...] | None = None
    """The changed files that the target reads, or None if the agent doesn't track what it reads."""
    uses: tuple[SourceUse, ...] = ()
    """What the target's Flux and Argo CD objects do with the changed files."""
    lacks_only_deployers: bool = False
    """Whether the result is unknown only because of the `uses` that have a diagnostic."""
    remotes: tuple[RemoteChange, ...] = ()
    """The charts and repositories that get another version."""
    is_input_complete: bool | None = None
    """Whether rules get the whole change. By default, they do unless a result is unknown."""
    is_fully_shown: bool = False
    """Whether it's proven that the results show all that changes in the templates and values,
    apart from minor versions. Otherwise, the change needs review."""
    compared: ComparedRevisions = NOT_COMPARED
    """The commits that were rendered. The engine adds the baseline, unless the agent has."""
    observed_version: str | None = None
    """The revision that the target runs according to its deployer, such as Argo CD's synced one."""
    phases: tuple[Phase, ...] = ()
    names: TargetNames | None = None
    """The engine adds these for a discovered target, and gives its applications the same."""
    apply_command: str = ""
    """The command that applies the target without a pull request, or "" if there is none."""


NO_EVIDENCE = Evidence()


def compare_remotes(
    current: Set[RemoteVersion], proposed: Set[RemoteVersion]
) -> tuple[list[RemoteChange], list[Diagnostic]]:
    """Return the changes to the versions that a deployer fetches, and notes on floating ones."""
    replaced = {item.url: item.version for item in sorted(current - proposed)}
    changes = []
    for item in sorted(proposed - current):
        changes.append(RemoteChange(replaced.get(item.url), item.version, bool(item.follows)))
    notes = []
    for item in sorted(item for item in proposed if item.follows):
        detail = f"{item.url.rpartition('/')[2]} {item.follows} resolves to {item.version}"
        if item not in current:
            detail += ", but can change after this plan"
        notes.append(Diagnostic(Reason.NOTE, detail, is_preexisting=item in current))
    return changes, notes
