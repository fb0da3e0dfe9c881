"""Decide what each pair of renders leaves open.

A render only knows its own render problems. Whether a render problem is an error of the change,
hides a part of it, or was there before and doesn't matter, depends on the other side. Each function
in `DIAGNOSTICS` looks at one kind of diagnostic, and none depends on another.
"""

import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from foretell.kubernetes.argocd.clusters import LOCAL_CLUSTER
from foretell.kubernetes.diff.releases import has_new_queries
from foretell.kubernetes.gitops.certain_errors import is_certain_error
from foretell.kubernetes.gitops.incomparable import (
    is_repaired,
    list_new_problems,
    list_own_problems,
    list_toggled_namespaces,
)
from foretell.kubernetes.gitops.pairs import Render, SourcePair, SourcePairs, list_objects
from foretell.kubernetes.gitops.uses import list_git_sources
from foretell.kubernetes.sources.directories import KUSTOMIZATION_FILES
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import (
    MissingValue,
    ProblemScope,
    RenderProblem,
    ValueOrigin,
)
from foretell.kubernetes.sources.remotes import is_same_repository, parse_source_url
from foretell.kubernetes.sources.specs import DeploySpec, Directory, Placeholder, find_placeholders
from foretell.model.diagnostic import Diagnostic, make_suggestion
from foretell.model.evidence import diagnose_unpinned_remotes
from foretell.reasons import Reason
from foretell.text.nested import find_strings, get_field
from foretell.text.wording import join_with_and

CURRENT_SIDE = "the current side: "
_CHART_CODE = re.compile(r"(?:^|/)(?:templates/|Chart\.yaml\Z|values\.yaml\Z)|\.tgz\Z")


@dataclass(frozen=True)
class TargetChange:
    """All pairs of a target, and what the diagnostics of one pair need to know about them.

    Unless it `compares_revisions`, the current side is only a record of what was deployed.
    `knows_clusters` says whether the clusters of Argo CD are known. With `assumes_sources`, the
    planned revision stands in for other branches and tags.
    """

    pairs: SourcePairs
    compares_revisions: bool
    has_mandatory_rules: bool
    knows_clusters: bool
    assumed_aliases: Sequence[str] = ()
    assumes_sources: bool = False

    @cached_property
    def current_objects(self) -> dict[tuple[str, ...], RenderedObject]:
        return {item.key: item for item in list_objects(self.pairs.current)}

    @cached_property
    def edited_objects(self) -> list[RenderedObject]:
        """The objects whose text only one side has."""
        before, after = list_objects(self.pairs.current), list_objects(self.pairs.proposed)
        texts = {item.text for item in before} ^ {item.text for item in after}
        return [item for item in (*before, *after) if item.text in texts]

    @cached_property
    def edited_titles(self) -> set[str]:
        return {item.title for item in self.edited_objects}

    @cached_property
    def edited_deployers(self) -> set[str]:
        return {item.deployers[-1] for item in self.edited_objects}

    @cached_property
    def _pairs_by_deployers(self) -> dict[tuple[str, ...], SourcePair]:
        return {pair.source.deployers: pair for pair in self.pairs.pairs}

    def find_ancestors(self, pair: SourcePair) -> list[SourcePair]:
        """Return the sources that lead to this one, the outermost first."""
        deployers = pair.source.deployers
        chains = (deployers[:length] for length in range(1, len(deployers)))
        return [
            self._pairs_by_deployers[chain] for chain in chains if chain in self._pairs_by_deployers
        ]


def find_diagnostics(pair: SourcePair, change: TargetChange) -> list[Diagnostic]:
    """Return all diagnostics about one source and its objects."""
    diagnostics = list[Diagnostic]()
    for find in DIAGNOSTICS:
        diagnostics += find(pair, change)

    # Several render problems can lead to the same diagnostic. Drop a pre-existing one if an equal
    # one is new.
    superseded = {
        replace(diagnostic, is_preexisting=True)
        for diagnostic in diagnostics
        if not diagnostic.is_preexisting
    }
    return [diagnostic for diagnostic in diagnostics if diagnostic not in superseded]


# Render problems


def _diagnose_new_problems(pair: SourcePair, change: TargetChange) -> Iterator[Diagnostic]:
    """A render problem that only the change has is its error, or hides its effect."""
    title = pair.source.title
    for problem in list_new_problems(pair, change.pairs):
        is_deleted = problem.missing_input and problem.file in pair.changed_files
        is_error = problem.is_error and not _may_come_from_ci(problem, pair)
        if is_deleted or (is_error and not _may_be_due_to_cluster_name(pair, change)):
            is_certain = is_certain_error(problem, pair, assumes_sources=change.assumes_sources)
            yield Diagnostic(Reason.NEW_ERROR, problem.message, title, is_certain=is_certain)
        elif problem.has_placeholder and (problem.missing_input or pair.before is None):
            yield _assume_placeholder(problem, pair)
        else:
            yield Diagnostic(
                _get_reason(problem), problem.message, title, suggestion=problem.suggestion
            )


def _may_come_from_ci(problem: RenderProblem, pair: SourcePair) -> bool:
    """Return whether the job that deploys a new source may supply a missing input.

    That job may not be in the repository yet. Nothing supplies a value whose name is a typo.
    """
    if isinstance(problem.cause, MissingValue) and problem.cause.origin is ValueOrigin.UNKNOWN:
        return False
    return problem.has_placeholder and pair.before is None and not pair.source.deployer


def _diagnose_old_problems(pair: SourcePair, change: TargetChange) -> Iterator[Diagnostic]:
    """A render problem on both sides isn't the change's fault, but may still hide its effect."""
    if pair.after is None:
        return
    title, new_problems = pair.source.title, list_new_problems(pair, change.pairs)
    refusals = set()
    for problem in pair.after.problems:
        if problem in new_problems:
            continue
        is_refused_by_flux = bool(problem.flux_check)
        if is_refused_by_flux and not problem.lacks_objects:
            # The cluster may run a version of Flux that accepts it. One example is enough.
            if problem.flux_check not in refusals:
                detail = f"Flux would refuse {title} with or without this change: {problem.message}"
                yield Diagnostic(Reason.NOTE, detail, title, is_preexisting=True)
            refusals.add(problem.flux_check)
        elif problem.is_error and not is_refused_by_flux and not change.compares_revisions:
            # Both sides have this error, but a recorded version was deployed, so it worked.
            yield Diagnostic(Reason.NEW_ERROR, problem.message, title)
        elif problem.has_placeholder and problem.file not in pair.changed_files:
            yield replace(_assume_placeholder(problem, pair), is_preexisting=True)
        else:
            prefix = "it fails with or without this change: " if problem.is_error else ""
            is_preexisting = _is_untouched(problem, pair, change) and not change.has_mandatory_rules
            yield Diagnostic(
                _get_reason(problem),
                prefix + problem.message,
                title,
                is_preexisting,
                problem.suggestion,
            )


def _diagnose_lost_problems(pair: SourcePair, change: TargetChange) -> Iterator[Diagnostic]:
    """With a render problem that only the base has, there is nothing to compare with."""
    title = pair.source.title
    problems = list_own_problems(pair.before, pair.after)
    if is_repaired(pair):
        error = next(problem.message for problem in problems if problem.is_failure)
        yield Diagnostic(Reason.REPAIRED, f"it renders again. Before, it failed: {error}", title)
        return
    for problem in problems:
        if problem.missing_input:
            yield _assume_placeholder(problem, pair)
        elif problem.lacks_objects or not problem.flux_check:
            prefix = CURRENT_SIDE if problem.is_error else ""
            yield Diagnostic(_get_reason(problem), prefix + problem.message, title)


def _get_reason(problem: RenderProblem) -> Reason:
    return Reason.OLD_ERROR if problem.is_error else problem.reason


def _assume_placeholder(problem: RenderProblem, pair: SourcePair) -> Diagnostic:
    """Return the assumption for a render problem. All missing Helm values of a source share one."""
    title = pair.source.title
    names = sorted(
        {str(other.cause) for other in pair.problems if isinstance(other.cause, MissingValue)}
    )
    if isinstance(problem.cause, MissingValue) and len(names) > 1:
        detail = f"the values {join_with_and(names)} aren't in git, so the plan uses placeholders"
        return Diagnostic(Reason.PLACEHOLDER, detail, title)

    cause = f"{problem.missing_input} isn't in git" if problem.missing_input else problem.message
    effect = "renders the chart without them" if problem.omits_values else "uses a placeholder"
    return Diagnostic(Reason.PLACEHOLDER, f"{cause}, so the plan {effect}", title)


def _is_untouched(problem: RenderProblem, pair: SourcePair, change: TargetChange) -> bool:
    """Return whether it's proven that the objects behind an old render problem stay the same."""
    if problem.reason is Reason.UNKNOWN_FIELD or not pair.is_affected:
        return pair.has_same_spec
    if problem.scope is ProblemScope.FINGERPRINT:
        return _has_same_destination(pair)
    if not (change.pairs.tracks_files and pair.has_same_spec):
        return False
    if problem.scope is ProblemScope.FILE:
        return problem.file not in pair.changed_files
    if problem.scope is ProblemScope.BUILD:
        files = {item.file for item in list_objects(pair.renders)}
        manifests = {file for file in files if posixpath.basename(file) not in KUSTOMIZATION_FILES}
        return bool(pair.changed_files) and pair.changed_files <= manifests
    return False


def _has_same_destination(pair: SourcePair) -> bool:
    """Return whether the deployer does the same to a rendered object, such as adding labels."""
    if not (pair.before and pair.after):
        return False
    old, new = pair.before.source.spec, pair.after.source.spec
    if not (isinstance(old, DeploySpec) and isinstance(new, DeploySpec)):
        return False
    has_same_edits = old.variables == new.variables and old.metadata == new.metadata
    return has_same_edits and old.namespace == new.namespace


def _may_be_due_to_cluster_name(pair: SourcePair, change: TargetChange) -> bool:
    """Return whether a generated source has the local cluster's name, which a Secret can change."""
    deployer = pair.source.deployer
    if change.knows_clusters or not (deployer and "ApplicationSet/" in deployer.deployers[-1]):
        return False
    sources = [get_field(deployer.value, "spec", key) for key in ("source", "sources")]
    return any(LOCAL_CLUSTER.name in text for text in find_strings(sources))


def _list_notes(pair: SourcePair, change: TargetChange) -> Iterator[Diagnostic]:
    """A render's notes are pre-existing if the base has them too."""
    if pair.after is None:
        return
    old_notes = pair.before.notes if pair.before else ()
    for note in pair.after.notes:
        yield replace(note, subject=pair.source.title, is_preexisting=note in old_notes)
    old_remotes = pair.before.remotes if pair.before else frozenset()
    moving_versions = diagnose_unpinned_remotes(old_remotes, pair.after.remotes)
    for note in moving_versions:
        yield replace(note, subject=pair.source.title)


# Flux


def _diagnose_namespaces(pair: SourcePair, change: TargetChange) -> Iterator[Diagnostic]:
    """Flux refuses an object of a custom kind without a namespace, unless it needs none."""
    for _, item in list_toggled_namespaces(pair):
        detail = (
            f"{item.kind}/{item.name} has a namespace on only one side. Unless its kind is "
            "cluster-scoped, Flux refuses it without one: namespace not specified"
        )
        yield Diagnostic(Reason.CLUSTER_DATA, detail, pair.source.title)


def _diagnose_own_artifacts(pair: SourcePair, change: TargetChange) -> Iterator[Diagnostic]:
    """CI may build an artifact from the changed files, but the registry has only the old one."""
    spec = pair.source.spec
    if not (pair.after and pair.changed_files and isinstance(spec, DeploySpec)):
        return
    for part in spec.sources:
        if isinstance(part, Directory) and part.location.archive:
            detail = (
                f"it reads {part.location.path} from an OCI artifact. If that is built from this "
                "repository, it gets this change"
            )
            yield Diagnostic(Reason.OWN_ARTIFACT, detail, pair.source.title)


def _diagnose_own_sources(pair: SourcePair, change: TargetChange) -> Iterator[Diagnostic]:
    """A source only seems to be this repository. That says nothing about a change of the source."""
    if not (change.assumed_aliases or change.pairs.assumed_repositories):
        return

    title = pair.source.title
    sides = [list_git_sources(render.source) for render in pair.renders]
    for name in _find_assumed_names(set[tuple[str, str]]().union(*sides), change):
        if sides[0] == sides[-1]:
            yield _assume_own_source(name, title)
        else:
            detail = f"its source changes. Say in the inventory whether `{name}` is this repository"
            suggestion = make_suggestion(repoAliases=[name])
            yield Diagnostic(Reason.MISSING_SETTING, detail, title, suggestion=suggestion)

    # The deployer itself may have been read from an assumed source.
    for ancestor in change.find_ancestors(pair):
        for name in _find_assumed_names(list_git_sources(ancestor.source), change):
            yield _assume_own_source(name, title)


def _find_assumed_names(sources: Iterable[tuple[str, str]], change: TargetChange) -> list[str]:
    """Return the URLs and GitRepositories among the sources that are assumed to be this one."""
    names = set[str]()
    for name, _ in sources:
        names.update(change.pairs.assumed_repositories & {name})
        if url := parse_source_url(name):
            names.update(x for x in change.assumed_aliases if is_same_repository(url, x))
    return sorted(names)


def _assume_own_source(name: str, title: str) -> Diagnostic:
    detail = f"the plan assumes that `{name}` is this repository, because its paths are here"
    suggestion = make_suggestion(repoAliases=[name])
    return Diagnostic(
        Reason.ASSUMED_SOURCE, detail, title, is_preexisting=True, suggestion=suggestion
    )


def _diagnose_new_sync(pair: SourcePair, change: TargetChange) -> Iterator[Diagnostic]:
    """Otherwise, a pull request could add this Kustomization to hide files from the rules."""
    before, after = pair.before, pair.after
    if (
        before
        and after
        and not pair.source.deployer
        and after.replaced_by
        and not before.replaced_by
    ):
        detail = "it now deploys the planned path, so files that Flux skips aren't compared"
        yield Diagnostic(Reason.TIMING, detail, after.replaced_by)


# Placeholders look the same on both sides, although their values may not be.


def _diagnose_hidden_values_of_objects(
    pair: SourcePair, change: TargetChange
) -> Iterator[Diagnostic]:
    if not (pair.after and change.pairs.has_current):
        return
    for item in pair.after.objects:
        old = change.current_objects.get(item.key)
        old_placeholders, old_manifest = (old.placeholders, old.text) if old else ((), "")
        # Without substitution, `${name}` stays in the manifest, but is no longer a placeholder.
        still_present = {other for other in old_placeholders if other.text in item.text}
        differing = still_present.symmetric_difference(item.placeholders)
        with_new_value = {other for other in differing if other.text in old_manifest}
        yield from _diagnose_placeholders(
            item.title, with_new_value, differing - with_new_value, change
        )


def _diagnose_hidden_values_of_charts(
    pair: SourcePair, change: TargetChange
) -> Iterator[Diagnostic]:
    before, after, title = pair.before, pair.after, pair.source.title
    if not after or not change.pairs.has_current:
        return
    placeholders = _list_chart_placeholders(after)
    if not placeholders:
        return
    previous = _list_chart_placeholders(before) if before else ()
    previous_texts = {placeholder.text for placeholder in previous}
    differing = set(placeholders) - set(previous)
    with_new_value = {other for other in differing if other.text in previous_texts}
    yield from _diagnose_placeholders(title, with_new_value, differing - with_new_value, change)
    if not (before and previous) or title in change.edited_deployers:
        return
    changes_templates = before.charts[0].templates_digest != after.charts[0].templates_digest
    if changes_templates or before.values != after.values:
        # With the real value, a template may take another branch.
        detail = (
            f"no object changes with a placeholder for {placeholders[0].source}, but one may with "
            "the real value"
        )
        yield Diagnostic(Reason.HIDDEN_VALUE, detail, title)


def _list_chart_placeholders(render: Render) -> tuple[Placeholder, ...]:
    spec = render.source.spec
    return spec.placeholders if render.charts and isinstance(spec, DeploySpec) else ()


def _diagnose_placeholders(
    title: str,
    with_new_value: Collection[Placeholder],
    added: Collection[Placeholder],
    change: TargetChange,
) -> Iterator[Diagnostic]:
    """Report each object that supplies a hidden value which may change, or be missing.

    Both sides use the placeholders `with_new_value`, and only the change uses the `added` ones.
    """
    changed_sources = {placeholder.source for placeholder in with_new_value}
    undefined_sources = set()
    for placeholder in added:
        if placeholder.source in change.edited_titles:
            changed_sources.add(placeholder.source)
        if not placeholder.is_defined:
            undefined_sources.add(placeholder.source)
    for source in sorted(filter(None, changed_sources | undefined_sources)):
        is_changed = source in changed_sources
        state = "may change with this commit" if is_changed else "only the cluster has"
        yield Diagnostic(Reason.HIDDEN_VALUE, f"it uses a value from {source} that {state}", title)


# A mandatory rule must see what a change deploys.


def _diagnose_new_queries(pair: SourcePair, change: TargetChange) -> Iterator[Diagnostic]:
    after = pair.after
    if not (after and change.has_mandatory_rules and change.compares_revisions):
        return
    old_charts = pair.before.charts if pair.before else ()
    is_base_chart = not after.remotes and not any(map(_CHART_CODE.search, pair.changed_files))
    if not old_charts and is_base_chart:
        # This is a new release of a chart that the base has too. The queries in its templates are
        # known, and only those in the release's values are new.
        old_charts = tuple(replace(chart, value_queries=()) for chart in after.charts)
    if has_new_queries(old_charts, after.charts):
        detail = "its chart has a new use of `lookup` or .Capabilities, which rules can't see"
        yield Diagnostic(Reason.NEW_USE, detail, pair.source.title)


def _diagnose_new_placeholders(pair: SourcePair, change: TargetChange) -> Iterator[Diagnostic]:
    if not (pair.after and change.has_mandatory_rules and change.pairs.has_current):
        return
    for item in pair.after.objects:
        if not item.placeholders:
            continue
        old = change.current_objects.get(item.key)
        old_lines = old.text.split("\n") if old else ()
        added = "\n".join(set(item.text.split("\n")).difference(old_lines))
        placeholders = find_placeholders(item.placeholders, added)
        for source in sorted({placeholder.source for placeholder in placeholders}):
            detail = f"it has a new use of a value from {source}, which rules can't see"
            yield Diagnostic(Reason.NEW_USE, detail, item.title)


DIAGNOSTICS: Sequence[Callable[[SourcePair, TargetChange], Iterable[Diagnostic]]] = (
    _diagnose_new_problems,
    _diagnose_old_problems,
    _diagnose_lost_problems,
    _diagnose_namespaces,
    _diagnose_own_artifacts,
    _diagnose_own_sources,
    _diagnose_new_sync,
    _diagnose_hidden_values_of_objects,
    _diagnose_hidden_values_of_charts,
    _diagnose_new_queries,
    _diagnose_new_placeholders,
    _list_notes,
)
