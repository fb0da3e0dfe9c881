"""Turn the render problems of a source into diagnostics.

A problem's meaning depends on which revisions have it:

    Revision    Example                                   Diagnostic
    head only   a template gets a syntax error            a new error
    head only   a new chart can't be downloaded           Unknown
    both        an encrypted file is edited               Unknown
    both        an encrypted file stays the same          pre-existing, so only a note
    base only   a syntax error is fixed                   repaired: the objects show as added

If the renderer could use a *placeholder* for an input that isn't in git, such as a Helm value that
CI sets, the diagnostic is usually an assumption: the diff is shown, but needs review.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator
from enum import Enum, auto

from foretell.errors import ForetellError, MissingPath
from foretell.frozen import replace
from foretell.kubernetes.helm.render import ChartError
from foretell.kubernetes.renderers import list_file_renderers
from foretell.kubernetes.source_agents.diagnostics.change import TargetChange
from foretell.kubernetes.source_agents.diagnostics.missing_values import describe_missing_values
from foretell.kubernetes.source_agents.git_paths import list_git_paths
from foretell.kubernetes.source_agents.needed_values import Permission, judge_placeholders
from foretell.kubernetes.source_agents.pairs import SourcePair, list_objects
from foretell.kubernetes.source_agents.problem_changes import (
    is_repaired,
    list_new_problems,
    list_removed_problems,
    only_repairs_yaml,
)
from foretell.kubernetes.sources.argo_signs import LOCAL_CLUSTER
from foretell.kubernetes.sources.files.directories import KUSTOMIZATION_FILES
from foretell.kubernetes.sources.pointers import count_placeholders, select_pointers
from foretell.kubernetes.sources.problems import (
    FluxCheck,
    MissingObject,
    MissingValue,
    ProblemScope,
    RaisedError,
    RenderProblem,
    ValueOrigin,
)
from foretell.kubernetes.sources.specs import DeploySpec
from foretell.model.diagnostic import Diagnostic
from foretell.prose import Text, compose
from foretell.reasons import Reason
from foretell.system.known_versions import FLUX
from foretell.text.nested import find_strings, get_field

_VARIABLE = re.compile(r"\$[{(A-Z]|\{\{|cannot unmarshal (?:!!)?str")
"""Matches `${x}`, `$(x)`, `$X` and `{{`, or Go's error for such text in place of a number."""


class _Remaining(Enum):
    """The meaning of a problem that both revisions have."""

    FLUX_CHECK = auto()
    """All objects are rendered, and the cluster may run a Flux version without this check."""
    BROKEN_SINCE_DEPLOYED = auto()
    """The base is a version that was really deployed, so it didn't have this error then."""
    UNCHANGED_PLACEHOLDER = auto()
    MAY_HIDE_CHANGES = auto()


def diagnose_render_problems(pair: SourcePair, change: TargetChange) -> Iterator[Diagnostic]:
    """Yield the diagnostics for the problems of the head only, of both, and of the base only."""
    new_problems = list_new_problems(pair, change.pairs)
    for problem in new_problems:
        diagnostic = _diagnose_new_problem(problem, pair, change)
        yield diagnostic
        has_diff = pair.head and pair.head.objects and problem.missing_input
        if diagnostic.reason is Reason.NEW_ERROR and has_diff:
            yield _describe_placeholder(problem, pair)

    if pair.head:
        remaining = [problem for problem in pair.head.problems if problem not in new_problems]
        yield from _diagnose_remaining_problems(remaining, pair, change)

    yield from _diagnose_removed_problems(pair, new_problems)


def _diagnose_new_problem(
    problem: RenderProblem, pair: SourcePair, change: TargetChange
) -> Diagnostic:
    subject = pair.source.deployed_by
    if problem.schema_path and change.has_declared_field(*problem.schema_path):
        field = ".".join(problem.schema_path[1:])
        detail = compose(t"{field} is in the cluster's CRD, but isn't a field of {FLUX.title}")
        return Diagnostic.of(Reason.UNKNOWN_FIELD, detail, subject)
    if _is_error_of_change(problem, pair, change):
        is_certain = _is_certain_error(problem, pair, assumes_sources=change.assumes_sources)
        return replace(
            Diagnostic.of(Reason.NEW_ERROR, problem.message, subject), is_certain=is_certain
        )
    if problem.has_placeholder and (problem.missing_input or pair.base is None):
        return _describe_placeholder(problem, pair)
    return Diagnostic.of(_get_blameless_reason(problem), problem.message, subject)


def _is_error_of_change(problem: RenderProblem, pair: SourcePair, change: TargetChange) -> bool:
    if problem.missing_input and problem.file in pair.changed_files:
        return True  # the change deletes a file that is still needed
    if not problem.is_error or _reads_new_pointer(pair):
        return False
    return not (_may_come_from_ci(problem, pair) or _uses_guessed_cluster_name(pair, change))


def _reads_new_pointer(pair: SourcePair) -> bool:
    """Return whether the head fails with a placeholder for Git LFS that the base doesn't have."""
    if pair.head is None or pair.head.objects:
        return False
    old_files = {problem.file for problem in pair.base.problems} if pair.base else set()
    return any(pointer.file not in old_files for pointer in select_pointers(pair.head.problems))


def _may_come_from_ci(problem: RenderProblem, pair: SourcePair) -> bool:
    """Return whether a CI job may supply the missing input, as with `--set image.tag=...`.

    Without such a command, this is assumed only for a new source that neither Flux nor Argo CD
    deploys, because its job may not be in the repository yet. A value that nothing declares is more
    likely a typo.
    """
    if isinstance(problem.cause, MissingValue):
        permission = judge_placeholders(pair).get(problem.cause)
        if permission in (Permission.SET_BY_CI, Permission.MAY_BE_SET_BY_CI):
            return True
        if problem.cause.origin is ValueOrigin.UNKNOWN:
            return False
    return problem.has_placeholder and pair.base is None and not pair.source.deployer


def _uses_guessed_cluster_name(pair: SourcePair, change: TargetChange) -> bool:
    """Return whether an ApplicationSet may have put the wrong cluster name into this source.

    The local cluster is called `in-cluster` by default, but a cluster Secret can rename it. If the
    clusters are unknown, a missing `values-in-cluster.yaml` therefore doesn't prove an error.
    See `KubernetesInClusterName` (Argo CD 3.5.13).
    """
    deployer = pair.source.deployer
    parent = deployer.deployed_by if deployer else None
    if not (deployer and parent and parent.kind == "ApplicationSet"):
        return False
    if change.knows_clusters and not any(map(_lacks_clusters, change.find_ancestors(pair))):
        return False
    sources = [get_field(deployer.value, "spec", key) for key in ("source", "sources")]
    return any(LOCAL_CLUSTER.name in text for text in find_strings(sources))


def _lacks_clusters(pair: SourcePair) -> bool:
    return any(
        problem.reason is Reason.UNKNOWN_CLUSTERS or problem.cause == MissingObject()
        for problem in pair.problems
    )


def _is_certain_error(problem: RenderProblem, pair: SourcePair, *, assumes_sources: bool) -> bool:
    """Return whether a new error would also occur in the real deployment, whatever that is.

    If no Flux or Argo CD object is known to deploy a path, Foretell renders it standalone. It may
    then fail only for lack of something that the real deployment supplies: a Helm value, a Flux
    variable, or a generated file that git ignores. Such an error doesn't block the pull request. A
    *certain* error does, such as a template with a syntax error, or a kustomization that lists a
    deleted file.

    Args:
        assumes_sources: Whether the planned revision stands in for other branches and tags.
    """
    if isinstance(problem.cause, MissingValue | FluxCheck) or not problem.is_error:
        return False

    error = problem.cause.error if isinstance(problem.cause, RaisedError) else None
    if assumes_sources and _may_fit_other_revision(error, pair):
        return False
    if isinstance(error, ChartError):
        return error.failure.is_syntax_error

    if any(map(_mentions_variable, map(str, Text.of(problem.message).facts))):
        return False
    return not (isinstance(error, MissingPath) and error.is_ignored)


def _mentions_variable(message: str) -> bool:
    patterns = [_VARIABLE, *(renderer.missing_input_pattern for renderer in list_file_renderers())]
    return any(pattern.search(message) for pattern in patterns if pattern)


def _may_fit_other_revision(error: ForetellError | None, pair: SourcePair) -> bool:
    """Return whether the spec may be valid for the branch or tag that it really tracks.

    For example, an Application's `path` may exist at its `targetRevision: v1`, but not in the head.
    """
    if not pair.has_same_spec:
        return True
    named_paths = {posixpath.normpath(location.path) for location in list_git_paths(pair.source)}
    return isinstance(error, MissingPath) and error.path in named_paths


def _diagnose_remaining_problems(
    problems: Iterable[RenderProblem], pair: SourcePair, change: TargetChange
) -> Iterator[Diagnostic]:
    """Report the problems of both revisions, which may hide the effect of the change."""
    subject = pair.source.deployed_by
    reported_checks = set()
    for problem in problems:
        match _classify_remaining(problem, pair, change):
            case _Remaining.FLUX_CHECK:
                if problem.flux_check in reported_checks or not _concerns_change(
                    problem, pair, change
                ):
                    continue
                reported_checks.add(problem.flux_check)
                detail = compose(
                    t"depending on its version, Flux may refuse {subject or 'it'}: "
                    t"{problem.message}"
                )
                yield Diagnostic.of(Reason.NOTE, detail, subject, is_preexisting=True)
            case _Remaining.BROKEN_SINCE_DEPLOYED:
                yield Diagnostic.of(Reason.NEW_ERROR, problem.message, subject)
            case _Remaining.UNCHANGED_PLACEHOLDER:
                is_preexisting = not _is_newly_unsupplied(problem, pair)
                yield replace(_describe_placeholder(problem, pair), is_preexisting=is_preexisting)
            case _Remaining.MAY_HIDE_CHANGES:
                prefix = "rendering fails with or without this change: " if problem.is_error else ""
                is_untouched = _is_untouched(problem, pair, change)
                # A mandatory policy rule needs all objects, even unchanged ones. But no plan can
                # have the content of Git LFS, so that would block every change of the source.
                is_needed = change.has_mandatory_rules and problem.reason is not Reason.GIT_LFS
                yield Diagnostic.of(
                    _get_blameless_reason(problem),
                    compose(t"{prefix}{problem.message}"),
                    subject,
                    is_preexisting=is_untouched and not is_needed,
                )


def _is_newly_unsupplied(problem: RenderProblem, pair: SourcePair) -> bool:
    """Return whether the change makes a value necessary that no command is known to set.

    The base may have the same placeholder, but only so that the diff doesn't show it.
    """
    if not isinstance(problem.cause, MissingValue):
        return False
    permission = judge_placeholders(pair).get(problem.cause)
    is_lacked = permission is Permission.REFUSED and bool(problem.cause.lacking_commands)
    return is_lacked or permission is Permission.BORROWED


def _concerns_change(problem: RenderProblem, pair: SourcePair, change: TargetChange) -> bool:
    """Return whether the change may add this failure of a Flux check, or edit its file."""
    if not (pair.base and change.pairs.tracks_files) or problem.file in pair.changed_files:
        return True
    return all(problem.message != old.message for old in pair.base.problems)


def _classify_remaining(
    problem: RenderProblem, pair: SourcePair, change: TargetChange
) -> _Remaining:
    if problem.flux_check and not problem.lacks_objects:
        return _Remaining.FLUX_CHECK
    if problem.is_error and not problem.flux_check and not change.compares_revisions:
        return _Remaining.BROKEN_SINCE_DEPLOYED
    if problem.has_placeholder and problem.file not in pair.changed_files:
        return _Remaining.UNCHANGED_PLACEHOLDER
    return _Remaining.MAY_HIDE_CHANGES


def _is_untouched(problem: RenderProblem, pair: SourcePair, change: TargetChange) -> bool:
    """Return whether it's proven that the objects which the problem hides stay the same.

    A wrong True can turn Unknown into "No changes".
    """
    if problem.reason is Reason.GIT_LFS and problem.scope is ProblemScope.FILE:
        # The pointer is unchanged, or else the problem would count as new.
        return pair.has_same_spec if problem.lacks_objects else not _embeds_more_pointers(pair)
    if problem.scope is ProblemScope.SPEC or not pair.is_affected:
        return pair.has_same_spec
    if problem.scope is ProblemScope.FINGERPRINT:
        # The unreadable text is unchanged, or else the problem would count as new.
        return _has_same_post_processing(pair)
    if problem.source_index is not None and _changes_only_other_sources(pair, problem.source_index):
        return True

    # The other scopes depend on the spec and on files.
    if not (change.pairs.tracks_files and pair.has_same_spec):
        return False
    if problem.scope is ProblemScope.FILE:
        return problem.file not in pair.changed_files
    if problem.scope is ProblemScope.BUILD:
        if not pair.changed_files:
            return False  # something other than a file affects the source
        # Editing `deployment.yaml` affects only the objects rendered from it. Any other file, such
        # as a patch or `kustomization.yaml`, may affect the hidden objects too.
        files = {obj.file for obj in list_objects(pair)}
        manifests = {file for file in files if posixpath.basename(file) not in KUSTOMIZATION_FILES}
        return pair.changed_files <= manifests
    return False


def _embeds_more_pointers(pair: SourcePair) -> bool:
    """Return whether the change deploys content of Git LFS, as by enabling a template."""
    old, new = (
        count_placeholders(obj.text for obj in render.objects) if render else 0
        for render in (pair.base, pair.head)
    )
    return new > old


def _changes_only_other_sources(pair: SourcePair, index: int) -> bool:
    """Return whether the change leaves one of an Application's several sources alone.

    The last source that defines an object wins. So a hidden definition may take effect if another
    source loses an object, or if an object moves from one side of this source to the other.
    """
    if not (pair.base and pair.head):
        return False
    if {obj.key for obj in pair.base.objects} - {obj.key for obj in pair.head.objects}:
        return False

    old, new = pair.base.source_fingerprints, pair.head.source_fingerprints
    if len(old) != len(new):
        return False
    changed = [position for position, key in enumerate(new) if key is None or key != old[position]]
    return bool(changed) and not changed[0] <= index <= changed[-1]


def _has_same_post_processing(pair: SourcePair) -> bool:
    """Return whether both revisions apply the same variables, metadata and namespace."""
    if not (pair.base and pair.head):
        return False
    old, new = pair.base.source.spec, pair.head.source.spec
    if not (isinstance(old, DeploySpec) and isinstance(new, DeploySpec)):
        return False
    has_same_edits = old.variables == new.variables and old.metadata == new.metadata
    return has_same_edits and old.namespace == new.namespace


def _diagnose_removed_problems(
    pair: SourcePair, new_problems: Iterable[RenderProblem]
) -> Iterator[Diagnostic]:
    """Report the problems of the base only, which leave nothing to compare the head with."""
    subject = pair.source.deployed_by
    problems = list_removed_problems(pair)
    if is_repaired(pair):
        error = next(problem.message for problem in problems if problem.is_undeployable)
        yield Diagnostic.of(
            Reason.REPAIRED, compose(t"this change fixes a render error: {error}"), subject
        )
        return

    is_yaml_repair = only_repairs_yaml(pair)
    head_needs_values = any(map(_needs_hidden_values, new_problems))
    for problem in problems:
        if head_needs_values and _needs_hidden_values(problem):
            continue  # the values are already reported as unknown, with their new source
        if is_yaml_repair:
            yield Diagnostic.of(Reason.UNREADABLE_BASE, problem.message, subject)
        elif problem.missing_input:
            yield _describe_placeholder(problem, pair)
        elif problem.lacks_objects or not problem.flux_check:  # a Flux check alone hides nothing
            prefix = "the old version fails to render: " if problem.is_error else ""
            yield Diagnostic.of(
                _get_blameless_reason(problem), compose(t"{prefix}{problem.message}"), subject
            )


def _needs_hidden_values(problem: RenderProblem) -> bool:
    return problem.reason is Reason.HIDDEN_VALUE and problem.lacks_objects


def _get_blameless_reason(problem: RenderProblem) -> Reason:
    """Return the reason for a problem that isn't reported as an error of the change."""
    return Reason.OLD_ERROR if problem.is_error else problem.reason


def _describe_placeholder(problem: RenderProblem, pair: SourcePair) -> Diagnostic:
    """Report that a placeholder was used."""
    if isinstance(problem.cause, MissingValue):
        return describe_missing_values(pair)[str(problem.cause)]

    subject = pair.source.deployed_by
    cause = f"{problem.missing_input} isn't in git" if problem.missing_input else problem.message
    effect = "renders the chart without them" if problem.omits_values else "uses a placeholder"
    return Diagnostic.of(Reason.PLACEHOLDER, compose(t"{cause}, so the plan {effect}"), subject)
