"""Name the real cause if a deployer looks up an object that no render has.

An ApplicationSet needs cluster Secrets, and a HelmRelease its HelmRepository and `valuesFrom`.
They may be absent from git. But they may also be in a directory whose remote base can't be
downloaded, and then the report must name that failure.
"""

from collections.abc import Iterable, Sequence

from foretell.frozen import replace
from foretell.kubernetes.source_agents.pairs import PATH_KIND, Render, SourcePair, SourcePairs
from foretell.kubernetes.sources.problems import MissingObject, RenderProblem, SourceFailure
from foretell.kubernetes.sources.specs import DeploySpec, Release, RemoteChart
from foretell.model.inputs.inventory import CLUSTER_LABEL
from foretell.prose import ObjectKey, compose
from foretell.reasons import Reason

_FAILURES = (Reason.NOT_FETCHED, Reason.OLD_ERROR, Reason.LIMIT)
_CLAIMS = (Reason.UNKNOWN_CLUSTERS, Reason.MISSING_SOURCE, Reason.HIDDEN_VALUE)
"""These state that git lacks the object. Any other reason is already that of a failure."""


def explain_missing_objects(pairs: SourcePairs) -> SourcePairs:
    """Give each problem about a missing object the cause of a source that may define it."""
    old_failed = [render for render in pairs.base if _find_problem(render)]
    new_failed = [render for render in pairs.head if _find_problem(render)]
    if not (old_failed or new_failed):
        return pairs

    def explain(pair: SourcePair) -> SourcePair:
        base = pair.base and _explain_render(pair.base, old_failed)
        head = pair.head and _explain_render(pair.head, new_failed)
        return replace(pair, base=base, head=head)

    return replace(pairs, pairs=list(map(explain, pairs.pairs)))


def find_failure(missing: MissingObject, renders: Iterable[Render]) -> SourceFailure | None:
    """Return the failure of the first of these sources that may define the object."""
    for render in renders:
        problem = _find_problem(render)
        if problem and _may_define(render, missing):
            return SourceFailure.of(_name_source(render), problem)
    return None


def _explain_render(render: Render, failed: Sequence[Render]) -> Render:
    deployer = render.source.deployer

    def explain(problem: RenderProblem) -> RenderProblem:
        missing = problem.cause
        if not (deployer and isinstance(missing, MissingObject)) or problem.reason not in _CLAIMS:
            return problem
        others = (
            other
            for other in failed
            if other is not render and other.source.cluster == deployer.cluster
        )
        failure = find_failure(missing, others)
        if failure is None:
            return problem
        if problem.omits_values:  # the chart is rendered anyway, which its reason stands for
            message = compose(
                t"the release takes values from {missing.key}, which may be in {failure.source} "
                t"({failure.reason.cause})"
            )
            return replace(problem, message=message)
        return replace(problem, message=failure.describe(missing), reason=failure.reason)

    problems = tuple(map(explain, render.problems))
    return render if problems == render.problems else replace(render, problems=problems)


def _find_problem(render: Render) -> RenderProblem | None:
    """Return the failure that leaves a render without some objects, if it has one."""
    for problem in render.problems:
        # Another repository is no failure, unless it's a remote base of one of our directories.
        is_own = bool(render.objects) or not render.source.has_manifest
        is_refused_base = problem.reason is Reason.NOT_ALLOWED and is_own
        is_failure = problem.reason in _FAILURES or is_refused_base
        if is_failure and problem.lacks_objects and not isinstance(problem.cause, MissingObject):
            return problem
    return None


def _may_define(render: Render, missing: MissingObject) -> bool:
    """Return False for a third party's chart, unless its deployer mentions the object."""
    source = render.source
    if not isinstance(source.spec, DeploySpec):
        return False
    is_remote_chart = all(
        isinstance(spec, Release) and isinstance(spec.chart, RemoteChart)
        for spec in source.spec.sources
    )
    if not is_remote_chart:
        return True

    # The releases that share a HelmRepository all mention it, but none of them defines it.
    if source.deployer is None or (missing.key and missing.key.kind not in ("ConfigMap", "Secret")):
        return False
    words = [missing.key.name] if missing.key else [CLUSTER_LABEL, "clusterCredentials"]
    return any(word in source.deployer.text for word in words)


def _name_source(render: Render) -> ObjectKey | str:
    key = render.source.deployed_by
    if key is None:
        return "the planned directory"
    return key.name if key.kind == PATH_KIND else key
