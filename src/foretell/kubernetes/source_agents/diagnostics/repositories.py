"""Report git repositories and OCI artifacts that may or may not contain the changed files.

Flux and Argo CD objects name their repository by URL or through a GitRepository. If that isn't
known to be the planned repository, but its paths exist here, the plan assumes that it is. Users
confirm this with `repoAliases` in the inventory.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from foretell.kubernetes.source_agents.diagnostics.change import TargetChange
from foretell.kubernetes.source_agents.git_paths import (
    list_git_paths,
    list_git_repository_references,
)
from foretell.kubernetes.source_agents.pairs import ObjectSource, SourcePair
from foretell.kubernetes.sources.remotes import is_same_repository, parse_source_url
from foretell.kubernetes.sources.specs import DeploySpec, Directory
from foretell.model.diagnostic import Diagnostic
from foretell.prose import ObjectKey, compose
from foretell.reasons import Reason


class _Repository(NamedTuple):
    """A URL with its revision, or `GitRepository/NAME` without one."""

    name: str
    revision: str = ""


def diagnose_assumed_repositories(pair: SourcePair, change: TargetChange) -> Iterator[Diagnostic]:
    """Report each repository that the source relies on, and that is only assumed to be this one."""
    if not (change.assumed_aliases or change.pairs.assumed_repositories):
        return

    subject = pair.source.deployed_by
    # An added or removed source has only one render, so its repositories count as unchanged.
    old = _list_repositories(pair.base_or_head.source)
    new = _list_repositories(pair.head_or_base.source)
    for name in _find_assumed_names(old | new, change):
        if old == new:
            yield _describe_assumption(name, subject)
        else:
            # With a new `repoURL`, both revisions would render the same files and hide the change.
            detail = compose(t"the source repository changes, and `{name}` may be this one")
            detail = detail.advise(t"If it is, add it to `discovery.repoAliases`")
            yield Diagnostic.of(Reason.MISSING_SETTING, detail, subject)

    # The Flux or Argo CD object itself may have been read from an assumed repository.
    for ancestor in change.find_ancestors(pair):
        for name in _find_assumed_names(_list_repositories(ancestor.source), change):
            yield _describe_assumption(name, subject)


def diagnose_oci_artifacts(pair: SourcePair) -> Iterator[Diagnostic]:
    """Report each OCI artifact that CI may build from the changed files.

    The registry has only the old artifact, so the render can't show the change.
    """
    spec = pair.source.spec
    if not (pair.head and pair.changed_files and isinstance(spec, DeploySpec)):
        return
    for entry in spec.sources:
        if isinstance(entry, Directory) and entry.location.archive:
            detail = compose(t"Flux reads {entry.location.path} from an OCI artifact").advise(
                t"If your CI builds it from this repository, the next artifact has this change"
            )
            yield Diagnostic.of(Reason.OWN_ARTIFACT, detail, pair.source.deployed_by)


def _list_repositories(source: ObjectSource) -> set[_Repository]:
    by_url = {_Repository(path.url, path.revision) for path in list_git_paths(source)}
    references = list_git_repository_references(source)
    return by_url | {_Repository(reference.alias) for reference in references}


def _find_assumed_names(repositories: Iterable[_Repository], change: TargetChange) -> list[str]:
    names = set[str]()
    for repository in repositories:
        if repository.name in change.pairs.assumed_repositories:
            names.add(repository.name)
        if url := parse_source_url(repository.name):
            names.update(
                alias for alias in change.assumed_aliases if is_same_repository(url, alias)
            )
    return sorted(names)


def _describe_assumption(name: str, subject: ObjectKey | None) -> Diagnostic:
    detail = compose(
        t"the plan assumes that `{name}` is this repository, because paths that are deployed from "
        t"it exist here"
    ).advise(t"To confirm that, add it to `discovery.repoAliases`")
    return Diagnostic.of(Reason.ASSUMED_SOURCE, detail, subject, is_preexisting=True)
