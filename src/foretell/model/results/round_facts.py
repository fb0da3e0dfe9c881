"""What a round of a commit's plan gets back from a built-in agent, besides its diffs.

A round sends `RoundHints`, and reads `InvocationState.facts`. Neither is a part of the API for
plug-ins, whose invocations have `NO_FACTS`.
"""

from collections.abc import Set
from dataclasses import dataclass, field

from foretell.model.diagnostic import Diagnostic
from foretell.prose import ObjectKey
from foretell.reasons import Reason


@dataclass(frozen=True, slots=True)
class SourceUse:
    """One deployer's use of the repository's changed files.

    Attributes:
        files: The changed files that the deployer may read.
        deployer: Its title, such as `Application/argocd/web`.
        paths: The directories, charts and values files in its spec. They may contain `{{ }}`.
        revision: Set if it tracks another branch or a tag of this repository.
        namespace: The namespace that it deploys to. It may contain `{{ }}`.
        diagnostic: Why Foretell can't render its source, if it can't.
        missing_source: Set if it refers to a GitRepository that no file defines.
        excluded_files: The changed files that it deliberately excludes.
        may_read_mirror: It reads a repository that has this one's name, on another host.
        has_unknown_url: No setting names the repository of its first source.
        passes_values: It has Helm values or Jsonnet variables besides the files in `paths`.
        deployer_name: Its `metadata.name`.
        deployer_key: The parts of `deployer`.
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
    deployer_name: str = ""
    has_unknown_url: bool = False
    deployer_key: ObjectKey | None = None

    @property
    def main_path(self) -> str | None:
        """The directory or chart of its first source, without the values files."""
        return self.paths[0] if self.paths else None

    @property
    def has_other_source(self) -> bool:
        """Whether it tracks another revision or an undefined GitRepository.

        The fallback renderer can then substitute the planned commit.
        """
        return bool(self.revision or self.missing_source)


@dataclass(frozen=True, slots=True, order=True)
class RemoteVersion:
    """The version of a chart, repository or file that a render has fetched.

    Attributes:
        url: Identifies the remote in both revisions. Never show it whole: it can hold a token.
        follows: The range, tag or branch that resolved to `version`, or "" if it's pinned.
    """

    url: str = field(repr=False)
    version: str
    follows: str = ""


@dataclass(frozen=True, slots=True)
class RemoteChange:
    """A version that only the head revision fetches. It omits the URL, so that it can be stored.

    Attributes:
        before: The version that it replaces at the same URL, if any.
        can_move: `after` comes from a range, tag or branch, so it can change after the plan.
    """

    before: str | None
    after: str
    can_move: bool = False


@dataclass(frozen=True, slots=True)
class SourceContents:
    """One source of a render, for `foretell compare` and `foretell versions`.

    Attributes:
        release: The HelmRelease or helmfile release that deploys it, if one does.
        objects: The keys of its objects. Never show them, because they aren't masked.
        charts: The name and the version of each chart, as the files in git state them.
        keys_from_ci: The Helm values that the real deployment sets, and the render lacks.
    """

    release: ObjectKey | None
    objects: tuple[ObjectKey, ...] = field(repr=False)
    charts: tuple[tuple[str, str], ...]
    keys_from_ci: tuple[str, ...]
    lacks_objects: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class RoundFacts:
    """The facts about one target. A server stores them in one JSON object with its `Evidence`.

    Attributes:
        shown_files: The changed files that have a visible effect.
        unseen_files: The edited files that have none.
        changes_only_charts: Files change, but none outside of charts and their values has an edit.
        depends_on_cluster: The inputs of a chart change that queries the cluster, so the target may
            need a deployment even if its diff is empty.
        job_variables: The names of the CI job's environment variables that the target reads. The
            job may set them from a changed file, which the agent can't see.
        lacks_only_deployers: The result is unknown only because of the `uses` that have a
            diagnostic, so rendering their sources in another way can complete it.
        is_fully_shown: The diffs are proven to reflect every edit to templates and values, apart
            from minor version updates. Otherwise, the change needs review.
        sources: Only set to compare environments, so a server never stores any.
    """

    shown_files: tuple[str, ...] = ()
    unseen_files: tuple[str, ...] = ()
    changes_only_charts: bool = False
    depends_on_cluster: bool = False
    job_variables: tuple[str, ...] = ()
    uses: tuple[SourceUse, ...] = ()
    lacks_only_deployers: bool = False
    remotes: tuple[RemoteChange, ...] = ()
    is_fully_shown: bool = False
    sources: tuple[SourceContents, ...] = ()


NO_FACTS = RoundFacts()


def list_remote_changes(base: Set[RemoteVersion], head: Set[RemoteVersion]) -> list[RemoteChange]:
    """Pair each newly fetched version with the version that it replaces."""
    old_versions = {remote.url: remote.version for remote in sorted(base - head)}
    return [
        RemoteChange(old_versions.get(remote.url), remote.version, can_move=bool(remote.follows))
        for remote in sorted(head - base)
    ]


def diagnose_unpinned_remotes(
    base: Set[RemoteVersion], head: Set[RemoteVersion]
) -> list[Diagnostic]:
    """Return a note for each unpinned version at head, such as `web 1.x resolves to 1.4.2`."""
    notes = []
    for remote in sorted(remote for remote in head if remote.follows):
        name = remote.url.partition("?")[0].rpartition("/")[2]  # a query can hold a token
        detail = f"{name} {remote.follows} resolves to {remote.version}"
        if remote in base:
            notes.append(Diagnostic(Reason.NOTE, detail, is_preexisting=True))
        else:
            notes.append(Diagnostic(Reason.UNPINNED, f"{detail}, but can change after this plan"))
    return notes
