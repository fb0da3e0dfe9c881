"""Find the breaks that a listed path causes together with its peers.

A target's checks take the heads of its peers as given. That's right if two paths change together,
but it hides a break that each of them would also cause alone:

    k8s/edge    the Service's selector changes from `app: shop` to `app: store`
    k8s/web     the pods' label changes from `app: shop` to `app: stroe`

With the other's change in place, each finds a Service that had no pods before either.

So the changes are also checked as one. Such a finding doesn't show which paths cause it. A target
gets it if its own change has the same problem:

- After the changes of all its peers. That's its own check, whose finding may be only a note.
- Alone, or after the peers whose paths sort before its own. If the paths are deployed in that
  order, one of them is the first to have it. This doesn't count if the break would go away without
  one peer's change, because that peer reports it.

Some breaks show in no order. If both paths above change to `app: store`, and `k8s/web` also renames
the Service's target port, the Service has no pods in between. So the port never seems to have
worked. Such a break goes to each path without whose change it would go away.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected
from foretell.frozen import Frozen, replace
from foretell.kubernetes.agent.compare import compare_manifests
from foretell.kubernetes.agent.manifests import DiffConfig, Manifests
from foretell.kubernetes.findings.cluster import ClusterInput, ComparedApplication
from foretell.kubernetes.findings.collect import Review, collect_findings
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.source_agents.pairs import (
    PATH_KIND,
    Render,
    SourcePair,
    SourcePairs,
    list_objects,
)
from foretell.kubernetes.sources.objects import RenderedObject, join_documents
from foretell.kubernetes.sources.services import RenderServices
from foretell.model.finding import Finding, ProblemKey, Severity
from foretell.prose import ObjectKey

_Breaks = dict[ProblemKey, Finding]


class JointCheck(Frozen):
    """Checks one cluster of a target together with the changes of its related peers.

    Attributes:
        own_input: The input of the target's own checks.
        unaffected: The objects in it that belong to the target's other applications.
    """

    services: RenderServices
    own_path: str
    pairs: SourcePairs
    cluster: str
    own_input: ClusterInput
    unaffected: Sequence[RenderedObject]

    async def find_breaks(self, own: Review) -> Mapping[str, Sequence[Finding]]:
        """Return by application the breaks that it has a part in, and that its own checks miss."""
        if not any(pair.is_affected for pair in self.pairs.peers.related):
            return {}
        reported = _index_breaks(own)
        breaks = await self._check_as_one(before=set(), after=self._paths)
        missed = {key: finding for key, finding in breaks.items() if key not in reported}
        if not missed:
            return {}

        applications = _index_applications(own)
        if missed.keys() & applications.keys():
            # The target's own check knows more about its deployers. If it has only a note where
            # this one has a break for the same change, the peers aren't the reason.
            same_change = await self._check_as_one(self._paths - {self.own_path}, self._paths)
            missed = {key: missed[key] for key in missed if key not in same_change}

        earlier = {path for path in self._paths if path < self.own_path}
        in_other_orders = await self._check_after(set()) | await self._check_after(earlier)
        for key in (missed.keys() & in_other_orders.keys()) - applications.keys():
            if not await self._depends_on_one_peer(key):
                applications[key] = in_other_orders[key]

        for key in missed.keys() - applications.keys():
            has_part = await self._depends_on(self.own_path, key)
            if has_part and not await self._is_found_by_one_path(key):
                applications[key] = _choose_application(self.own_input, missed[key])

        by_application = defaultdict[str, list[Finding]](list)
        for key, finding in missed.items():
            if key in applications:
                by_application[applications[key]].append(finding)
        return await self.services.tools.isolation.run(_mask, dict(by_application), self.own_input)

    @property
    def _paths(self) -> set[str]:
        """The target's path, and those of its related peers that the change affects."""
        affected = (pair for pair in self.pairs.peers.related if pair.is_affected)
        return {self.own_path, *map(self._find_path, affected)}

    def _find_path(self, pair: SourcePair) -> str:
        return pair.source.listed_path or self.own_path

    async def _check_after(self, deployed: set[str]) -> dict[ProblemKey, str]:
        """Check the target's change after those of some paths. Map each problem to its cause."""
        objects = self._list_objects(self._select_renders(self.pairs.peers.related, deployed))
        values = [obj.value for obj in (*self.unaffected, *objects)]
        cluster = replace(self.own_input, related_objects=values)
        return _index_applications(await _check(self.services.tools, cluster))

    async def _depends_on_one_peer(self, problem: ProblemKey) -> bool:
        for path in sorted(self._paths - {self.own_path}):
            if await self._depends_on(path, problem):
                return True
        return False

    async def _depends_on(self, path: str, problem: ProblemKey) -> bool:
        return problem not in await self._check_as_one(set(), self._paths - {path})

    async def _is_found_by_one_path(self, problem: ProblemKey) -> bool:
        """Return whether the change of any path has the break after those of all others."""
        for path in sorted(self._paths):
            if problem in await self._check_as_one(self._paths - {path}, self._paths):
                return True
        return False

    async def _check_as_one(self, before: set[str], after: set[str]) -> _Breaks:
        """Return the breaks between two states, each given by the paths that are deployed.

        Targets that relate to each other have the same input, and share the result.
        """
        pairs = [*self.pairs.peers.related, *self.pairs.pairs]
        old = self._make_manifests(self._select_renders(pairs, before))
        new = self._make_manifests(self._select_renders(pairs, after))

        own = self.own_input
        deployers = (key for key in own.rendered_deployers if key and key.kind != PATH_KIND)
        cluster = ClusterInput(
            applications=(),
            settings=own.settings,
            has_render_problems=own.has_render_problems,
            lacks_related_sources=own.lacks_related_sources,
            kube_version=own.kube_version,
            placeholders=own.placeholders,
            secrets=own.secrets,
            rendered_deployers=sorted(deployers),
            managed_namespaces=own.managed_namespaces,
            unrendered_policies=own.unrendered_policies,
        )
        tools = self.services.tools
        return await tools.run_cache.call(
            self.services.plan_id, _find_breaks, tools, old, new, cluster
        )

    def _select_renders(self, pairs: Iterable[SourcePair], deployed: set[str]) -> list[Render]:
        """Return the heads of the `deployed` paths, and the bases of the others."""
        renders = []
        for pair in pairs:
            # An incomplete render counts as unchanged, or its objects would seem deleted.
            is_incomplete = any(render.lacks_objects for render in pair)
            render = pair.head if is_incomplete or self._find_path(pair) in deployed else pair.base
            if render:
                renders.append(render)
        return renders

    def _list_objects(self, renders: Iterable[Render]) -> list[RenderedObject]:
        """Return the cluster's objects, sorted. If several sources define one, the last wins."""
        by_key = {obj.key: obj for obj in list_objects(renders) if obj.cluster == self.cluster}
        return [by_key[key] for key in sorted(by_key)]

    def _make_manifests(self, renders: Sequence[Render]) -> Manifests:
        """Return the objects with the rules of their deployers, such as pruning."""
        releases = {}
        for render in renders:
            source = render.source
            if source.rules and source.cluster == self.cluster:
                deployer = source.deployed_by or ObjectKey(PATH_KIND, "", self.own_path)
                members = tuple(obj.identity for obj in render.objects)
                releases[deployer] = replace(source.rules, deployer=deployer, members=members)

        objects = self._list_objects(renders)
        return Manifests(
            join_documents(objects),
            releases=tuple(releases[deployer] for deployer in sorted(releases)),
            is_partial=True,
            parsed={join_documents([obj]): obj.value for obj in objects},
        )


async def _find_breaks(
    tools: AgentTools, old: Manifests, new: Manifests, cluster: ClusterInput
) -> _Breaks:
    config = DiffConfig(cluster.settings, cluster.placeholders, "the cluster", has_findings=False)
    try:
        diff = (await compare_manifests(tools, old, new, config)).result
    except AgentRejected:
        return {}  # the target with the invalid object fails
    assert diff.unmasked, "a comparison of manifests has real values"
    changes = ComparedApplication(
        diff.resources, diff.unmasked, new_releases=new.releases, old_releases=old.releases
    )
    return _index_breaks(await _check(tools, replace(cluster, applications=[changes])))


async def _check(tools: AgentTools, cluster: ClusterInput) -> Review:
    return await collect_findings(cluster, tools.isolation, tools.api_servers)


def _index_breaks(review: Review) -> _Breaks:
    findings = (finding for group in review.findings.values() for finding in group)
    return {one.problem_key: one for one in findings if one.severity is not Severity.NOTE}


def _index_applications(review: Review) -> dict[ProblemKey, str]:
    return {
        finding.problem_key: application
        for application, findings in review.findings.items()
        for finding in findings
    }


def _choose_application(own_input: ClusterInput, finding: Finding) -> str:
    """Return the application that changes the broken object, or else the first with a change."""
    for application in own_input.applications:
        if any(change.title == finding.object for change in application.changes):
            return application.name
    return min(own_input.applications, key=lambda application: not application.changes).name


def _mask(
    findings: Mapping[str, Sequence[Finding]], own_input: ClusterInput
) -> dict[str, list[Finding]]:
    """Mask the secrets that only the target has found, such as those in Helm values."""
    mask = Transition(own_input).secrets.mask_title
    return {name: [finding.masked(mask) for finding in group] for name, group in findings.items()}
