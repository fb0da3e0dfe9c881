"""Find the breaks that a listed path causes together with its peers.

A target's checks take the heads of its peers as given. That's right if two paths change together,
but it hides a break that each of them would also cause alone:

    k8s/edge    the Service's selector changes from `app: shop` to `app: store`
    k8s/web     the pods' label changes from `app: shop` to `app: stroe`

With the other's change in place, each finds a Service that had no pods before either.

So the changes are also checked as one. Such a finding doesn't show which paths cause it. A target
gets it only if its own change has the same finding, either alone or after the peers whose paths
sort before its own. If the paths are deployed in that order, one of them is the first to have it.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial

from foretell.engine.agent.interface import AgentTools
from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.kubernetes.diff import CompareOptions, compare
from foretell.kubernetes.findings.cluster import ClusterInput, ComparedApplication
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.gitops.pairs import PATH_KIND, SourcePair, SourcePairs, list_objects
from foretell.kubernetes.inputs import encode
from foretell.kubernetes.objects.identity import KubeObject
from foretell.kubernetes.sources.objects import RenderedObject, join_documents
from foretell.model.digest import digest
from foretell.model.finding import Finding, Severity
from foretell.secrets.names import get_name_patterns


class JointCheck(Frozen):
    """Checks one cluster of a target together with the changes of its related peers.

    Attributes:
        own_input: The input of the target's own checks.
        unaffected: The objects in it that belong to the target's other applications.
    """

    tools: AgentTools
    pairs: SourcePairs
    own_path: str
    cluster: str
    own_input: ClusterInput
    unaffected: Sequence[RenderedObject]

    async def find_breaks(self) -> Mapping[str, Sequence[Finding]]:
        """Return by application the breaks that it has a part in, and that its own checks miss."""
        peers = self.pairs.peers.related
        if not any(pair.is_affected for pair in peers):
            return {}
        breaks = await self._check_as_one([*peers, *self.pairs.pairs])
        if not breaks:
            return {}

        earlier = [pair for pair in peers if (pair.source.listed_path or "") < self.own_path]
        later = [pair for pair in peers if (pair.source.listed_path or "") >= self.own_path]
        alone = self._list_objects(at_base=peers)
        in_order = self._list_objects(at_base=later, at_head=earlier)
        surroundings = [
            [obj.value for obj in (*self.unaffected, *objects)] for objects in (alone, in_order)
        ]
        return await self.tools.isolation.run(_select_own, breaks, self.own_input, surroundings)

    async def _check_as_one(self, pairs: Sequence[SourcePair]) -> list[Finding]:
        """Return the breaks of all changes. Targets that relate to each other share the result."""
        old = self._list_objects(at_base=pairs)
        new = self._list_objects(at_head=pairs)
        own = self.own_input
        deployers = (key for key in own.rendered_deployers if key and key.kind != PATH_KIND)
        cluster = ClusterInput(
            applications=(),
            settings=own.settings,
            has_render_problems=own.has_render_problems,
            lacks_related_sources=own.lacks_related_sources,
            kube_version=own.kube_version,
            placeholders=own.placeholders,
            rendered_deployers=sorted(deployers),
        )
        texts = join_documents(old), join_documents(new)
        parsed = {join_documents([obj]): obj.value for obj in (*old, *new)}
        return await self.tools.derived.get_or_create(
            digest("joint-breaks", *texts, encode(cluster)),
            partial(self.tools.isolation.run, _list_breaks, *texts, parsed, cluster),
        )

    def _list_objects(
        self, *, at_base: Iterable[SourcePair] = (), at_head: Iterable[SourcePair] = ()
    ) -> list[RenderedObject]:
        """Return the cluster's objects, with each source at one revision. Later sources win."""
        # A source with an incomplete render counts as unchanged, or its objects would seem deleted.
        renders = [
            pair.head if any(render.lacks_objects for render in pair) else pair.base
            for pair in at_base
        ]
        renders += (pair.head for pair in at_head)
        by_key = {obj.key: obj for obj in list_objects(filter(None, renders))}
        return [by_key[key] for key in sorted(by_key) if by_key[key].cluster == self.cluster]


def _list_breaks(
    old: str, new: str, parsed: Mapping[str, KubeObject], cluster: ClusterInput
) -> list[Finding]:
    options = CompareOptions(names=get_name_patterns(cluster.settings), parsed=parsed)
    try:
        comparison = compare(old, new, options)
    except InvalidRequest:
        return []  # the target with the invalid object fails
    assert comparison.unmasked, "a comparison of manifests has real values"

    application = ComparedApplication(comparison.changes, comparison.unmasked)
    findings = _run_checks(replace(cluster, applications=[application]))
    return [finding for _, finding in findings if finding.severity is not Severity.NOTE]


def _select_own(
    breaks: Iterable[Finding], cluster: ClusterInput, surroundings: Iterable[Sequence[KubeObject]]
) -> dict[str, list[Finding]]:
    """Return the breaks that the target's change also has among one of these sets of objects."""
    # The breaks are masked only with the secrets in the objects, and not with those in values.
    mask = Transition(cluster).secrets.mask_title
    masked = (finding.masked(mask) for finding in breaks)
    missed = {finding.problem_key: finding for finding in masked}
    for _, finding in _run_checks(cluster):
        if finding.severity is not Severity.NOTE:
            missed.pop(finding.problem_key, None)

    by_application = defaultdict[str, list[Finding]](list)
    for objects in surroundings:
        for application, finding in _run_checks(replace(cluster, related_objects=objects)):
            if joint := missed.pop(finding.problem_key, None):
                by_application[application].append(joint)
    return dict(by_application)


def _run_checks(cluster: ClusterInput) -> Iterator[tuple[str, Finding]]:
    for application, findings in run_checks(cluster).items():
        for finding in findings:
            yield application, finding
