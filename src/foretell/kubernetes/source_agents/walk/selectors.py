"""The rules that select sources for rendering. A source that none of them returns is skipped.

A *selector* reads the `WalkState`, and returns sources, each with a reason. It runs again after
every step of the walk, and may return sources that are selected already. A needless source only
costs a render, while a missing one can cause a false "No changes".

To add a rule, write a selector and add it to `_list_selectors`. If only a built-in check needs the
sources, declare a lookup in `kubernetes/findings/lookups.py` instead, which `related.py` follows.
"""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator
from functools import partial

from foretell.frozen import replace
from foretell.kubernetes.deployers.deleted_scopes import DeletedScope
from foretell.kubernetes.findings.surroundings import LookupKey
from foretell.kubernetes.flux.references import (
    FluxReference,
    can_be_referenced,
    collect_references_to,
)
from foretell.kubernetes.source_agents.cascade import follow_cascade
from foretell.kubernetes.source_agents.compare.application_names import APPLICATION_KINDS
from foretell.kubernetes.source_agents.pairs import PATH_KIND, list_objects
from foretell.kubernetes.source_agents.problem_changes import list_differing_problems
from foretell.kubernetes.source_agents.walk.chart_files import may_read_chart_files
from foretell.kubernetes.source_agents.walk.cluster_facts import reads_cluster_apis
from foretell.kubernetes.source_agents.walk.own_repositories import find_missing_repositories
from foretell.kubernetes.source_agents.walk.related import (
    select_crd_charts,
    select_policies,
    select_related,
)
from foretell.kubernetes.source_agents.walk.state import (
    Reasons,
    RenderReason,
    WalkState,
    with_reason,
)
from foretell.kubernetes.source_agents.walk.tree import Node, SpecReadiness, Tree
from foretell.kubernetes.source_agents.walk.word_search import (
    has_any_lookup_key,
    may_define_clusters,
    may_deploy_files,
    may_exclude_any,
    may_have_applications,
    may_have_secrets,
    may_provide_any,
    may_refer_to_any,
)
from foretell.kubernetes.sources.argo_signs import may_use_clusters
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import DeploySpec
from foretell.prose import ObjectKey
from foretell.text.nested import get_field, get_map

_Selector = Callable[[WalkState], Awaitable[Reasons]]
_MAY_DEFINE_PROJECT = partial(has_any_lookup_key, [LookupKey(("AppProject",))])
_MAY_DEFINE_INCLUDE = partial(
    has_any_lookup_key, [LookupKey(("GitRepository", "source.toolkit", "include"))]
)
_MAY_DEFINE_CRD = partial(
    has_any_lookup_key, [LookupKey(("CustomResourceDefinition", "openAPIV3Schema"))]
)


async def select_sources(state: WalkState) -> Reasons:
    """Return the newly selected or newly affected sources of the first selector that has any."""
    for selector in _list_selectors(state):
        new = {}
        for fingerprint, reason in (await selector(state)).items():
            old_reason = state.reasons.get(fingerprint)
            is_upgrade = reason is RenderReason.AFFECTED and old_reason is not reason
            if old_reason is None or is_upgrade:
                new[fingerprint] = reason
        if new:
            return new
    return {}


def _list_selectors(state: WalkState) -> Iterator[_Selector]:
    """Yield the selectors for which the walk has come far enough."""
    if (application := state.request.only_application) is not None:
        yield partial(_select_for_application, application)
        if not state.pending:
            yield from (_select_missing_definitions, _select_releases_of_unclear_repositories)
            yield from (_select_cluster_secrets, _select_crds_for_charts)
        return

    # By a source's own inputs. These run before its render, which is shared unless it's affected.
    yield _select_changed_inputs
    yield _select_all_if_required
    yield _select_parents_of_local_sources

    # By the specs of the deployers. A pending render may still complete or add some.
    if state.pending:
        return
    yield _select_readers_of_loaded_files
    yield _select_missing_definitions
    yield _select_releases_of_unclear_repositories
    yield _select_cluster_secrets
    yield _select_unpaired

    # By the differences between the sides. They're only real once no deployer waits.
    if state.waiting:
        return
    yield _select_changed_specs
    if not state.affected or state.affected == state.nodes:
        return  # nothing changes, or nothing is left to select
    yield _select_cascade
    yield _select_referring_deployers
    yield _select_crds_for_refused_fields
    yield _select_projects
    yield _select_exclusions
    yield _select_crds_for_charts
    yield _select_whole_applications

    # For the checks. These come last, so that their budget isn't spent on the sources above.
    yield select_policies
    yield select_related
    yield select_crd_charts


async def _select_for_application(name: str, state: WalkState) -> Reasons:
    """For `foretell render`: an application's sources, those that lead to it, and all Secrets.

    The value of any Secret in the cluster may have a copy in the application, which must be masked.
    """
    assert state.finder is not None
    named = [
        node
        for node in state.nodes
        if any(name in deployer for deployer in node.source.deployers if deployer)
    ]
    unsearchable = [
        node
        for node in state.nodes
        if not (node.source.deployer and isinstance(node.source.spec, DeploySpec))
    ]
    nodes = [*named, *unsearchable]
    nodes += await state.search(partial(may_have_applications, await state.finder.list_charts()))
    if named:
        nodes += await state.search(may_have_secrets)
    return with_reason(nodes, RenderReason.AFFECTED)


async def _select_changed_inputs(state: WalkState) -> Reasons:
    """The sources that read a changed file, or all if the changed files are unknown."""
    if state.finder is None:
        return with_reason(state.nodes, RenderReason.AFFECTED)

    changes = state.finder.changes
    nodes = [node for node in state.nodes if node.inputs.are_changed_by(changes)]
    readers = [
        node for node in nodes if replace(node.inputs, loaded=frozenset()).are_changed_by(changes)
    ]
    return with_reason(nodes, RenderReason.LOADED) | with_reason(readers, RenderReason.AFFECTED)


async def _select_readers_of_loaded_files(state: WalkState) -> Reasons:
    """The charts with a changed file that may read it with `.Files`, or whose renders differ."""
    nodes = [
        node for node in state.nodes if state.reasons.get(node.fingerprint) is RenderReason.LOADED
    ]
    if not (nodes and state.finder):
        return {}

    inputs = {node.fingerprint: node.inputs for node in nodes}
    readers = await state.finder.select(state.finder.changes.head, inputs, may_read_chart_files)
    differing = {
        pair.source.key
        for pair in state.pairs.pairs
        if pair.changes_objects or list_differing_problems(pair)
    }
    nodes = [node for node in nodes if node.fingerprint in readers or node.source.key in differing]
    return with_reason(nodes, RenderReason.AFFECTED)


async def _select_all_if_required(state: WalkState) -> Reasons:
    """Every source, with `--all` or for a new or removed target."""
    return with_reason(state.nodes, RenderReason.ALL) if state.renders_all else {}


async def _select_parents_of_local_sources(state: WalkState) -> Reasons:
    """The sources whose deployers may read this repository, and so may lead to a changed file."""
    follows = any(tree.side.gitops.follow for tree in state.trees)
    if not (follows and state.finder and state.skipped):
        return {}

    nodes = await state.search(partial(may_deploy_files, await state.finder.list_charts()))
    return with_reason(nodes, RenderReason.DEPLOYS_FILES)


async def _select_missing_definitions(state: WalkState) -> Reasons:
    """The sources that may define an outdated object, or one that a deployer lacks."""
    missing = set[FluxReference]()
    for tree in state.trees:
        for node in tree.nodes:
            missing |= node.references & tree.outdated
            references = node.references - tree.definitions.references
            if node.is_waiting:
                # A Secret is only worth the search once the deployer that uses it is selected.
                missing |= {reference for reference in references if reference.kind != "Secret"}
            elif state.is_selected(node):
                # Even with a complete spec: an ExternalSecret may only add to a Secret in git.
                missing |= references

    nodes = []
    for cluster, in_cluster in _group_by_cluster(missing).items():
        nodes += await state.search(partial(may_provide_any, in_cluster), cluster)
    return with_reason(nodes, RenderReason.REFERENCED)


async def _select_releases_of_unclear_repositories(state: WalkState) -> Reasons:
    """The directories with local charts, if a GitRepository is undefined or may have `include`.

    An include adds any files to a chart. For an undefined repository, `own_repositories.py` needs
    the paths of all its releases as evidence.
    """
    if not state.skipped_with_releases:
        return {}
    if any(map(_has_unclear_repository, state.trees)) or await state.search(_MAY_DEFINE_INCLUDE):
        return with_reason(state.skipped_with_releases, RenderReason.DEPLOYS_FILES)
    return {}


async def _select_cluster_secrets(state: WalkState) -> Reasons:
    """The sources that may define Argo CD clusters, if an ApplicationSet uses them."""
    deployers = (node.source.deployer for node in state.nodes if node.source.deployer)
    if not any(map(may_use_clusters, deployers)):
        return {}

    # No word search covers the remote base of a listed path.
    with_remote_base = [
        node
        for node in state.skipped
        if node.inputs.has_remote_files
        and node.source.deployer
        and node.source.deployer.kind == PATH_KIND
        and not node.source.helm_release
    ]
    nodes = [*await state.search(may_define_clusters), *with_remote_base]
    return with_reason(nodes, RenderReason.CLUSTERS)


async def _select_unpaired(state: WalkState) -> Reasons:
    """The sources that only one side has so far. Their renders may reveal the counterparts."""
    return with_reason(state.unpaired, RenderReason.UNPAIRED)


async def _select_changed_specs(state: WalkState) -> Reasons:
    """The sources that are still unpaired, because the change adds, edits or removes them."""
    return with_reason(state.unpaired, RenderReason.AFFECTED)


async def _select_cascade(state: WalkState) -> Reasons:
    """The sources whose deployer is recreated or resumed, or in a deleted Namespace or CRD."""
    cascade = await follow_cascade(state.pairs, state.isolation)
    in_scopes = []
    for cluster, scopes in cascade.deleted_scopes.items():
        keys = [_make_lookup_key(scope) for scope in scopes]
        in_scopes += await state.search(partial(has_any_lookup_key, keys), cluster)

    disturbed = [node for node in state.nodes if node.source.key in cascade.disturbed]
    reasons = with_reason(in_scopes, RenderReason.DELETED_SCOPE)
    return reasons | with_reason(disturbed, RenderReason.AFFECTED)


async def _select_referring_deployers(state: WalkState) -> Reasons:
    """The Flux deployers that name a changed object, and the sources that may have one."""
    changed = collect_references_to(state.changed_objects)
    referring = [node for node in state.nodes if _list_unread_references(node) & changed]

    # In HelmRelease -> HelmChart -> HelmRepository, the release never names the edited repository.
    charts = [
        chart
        for tree in state.trees
        for chart in tree.definitions.objects
        if chart.kind == "HelmChart" and _read_source_ref(chart) in changed
    ]
    references = collect_references_to(filter(can_be_referenced, (*state.changed_objects, *charts)))
    parents = []
    for cluster, in_cluster in _group_by_cluster(references).items():
        parents += await state.search(partial(may_refer_to_any, in_cluster), cluster)
    return with_reason(parents, RenderReason.REFERS) | with_reason(referring, RenderReason.AFFECTED)


async def _select_crds_for_refused_fields(state: WalkState) -> Reasons:
    """The sources that may define the CRD of a Flux object whose field seems to be misspelled."""
    specs = (node.source.spec for node in state.affected)
    paths = [spec.schema_path for spec in specs if isinstance(spec, RenderProblem)]
    keys = [LookupKey(("CustomResourceDefinition", *path)) for path in paths if path]
    nodes = await state.search(partial(has_any_lookup_key, keys)) if keys else []
    return with_reason(nodes, RenderReason.SCHEMA)


async def _select_projects(state: WalkState) -> Reasons:
    """The sources that may define an AppProject, if an Application changes or gains an object."""
    base_keys = {manifest.key for manifest in list_objects(state.pairs.base)}
    for manifest in state.changed_objects:
        subject = manifest if manifest.key in base_keys else manifest.deployed_by
        if subject and subject.kind == "Application":
            return with_reason(await state.search(_MAY_DEFINE_PROJECT), RenderReason.PROJECT)
    return {}


async def _select_exclusions(state: WalkState) -> Reasons:
    """The sources that may have an `argocd-cm` which leaves out an Application's changed object."""
    kinds = {
        (manifest.group, manifest.kind)
        for manifest in state.changed_objects
        if manifest.deployed_by and manifest.deployed_by.kind == "Application"
    }
    nodes = await state.search(partial(may_exclude_any, sorted(kinds))) if kinds else []
    return with_reason(nodes, RenderReason.EXCLUSIONS)


async def _select_crds_for_charts(state: WalkState) -> Reasons:
    """The sources that may define a CRD, if a rendered chart tests for the cluster's APIs."""
    if not any(map(reads_cluster_apis, state.pairs.renders)):
        return {}
    return with_reason(await state.search(_MAY_DEFINE_CRD), RenderReason.APIS)


async def _select_whole_applications(state: WalkState) -> Reasons:
    """All sources of each affected application, if a mandatory rule reads all its objects."""
    if not state.request.needs_all_objects:
        return {}
    applications = {
        node: _find_application(tree, node) for tree in state.trees for node in tree.admitted
    }
    affected = {applications[node] for node in state.affected}
    nodes = [node for node in state.nodes if applications[node] in affected]
    return with_reason(nodes, RenderReason.RULES)


def _list_unread_references(node: Node) -> frozenset[FluxReference]:
    """Return the references whose content may be missing from a node's spec.

    They have to be matched by name. A relevant edit of any other one makes the node unpaired.
    """
    if node.readiness is SpecReadiness.LACKS_REFERENCES:
        return frozenset(ref for ref in node.references if ref.kind in ("ConfigMap", "Secret"))
    return node.references if node.is_incomplete else frozenset()


def _has_unclear_repository(tree: Tree) -> bool:
    has_include = any(
        manifest.kind == "GitRepository" and get_field(manifest.value, "spec", "include")
        for manifest in tree.definitions.objects
    )
    return has_include or bool(find_missing_repositories(tree))


def _group_by_cluster(references: Iterable[FluxReference]) -> dict[str, list[FluxReference]]:
    groups = defaultdict[str, list[FluxReference]](list)
    for reference in references:
        groups[reference.cluster].append(reference)
    return groups


def _read_source_ref(chart: RenderedObject) -> FluxReference:
    source_ref = get_map(chart.value, "spec", "sourceRef")
    kind = str(source_ref.get("kind"))
    name = str(source_ref.get("name"))
    return FluxReference(chart.cluster, kind, chart.namespace, name)


def _make_lookup_key(scope: DeletedScope) -> LookupKey:
    if scope.kind:
        group, kind = scope.kind
        return LookupKey((group, kind))
    return LookupKey((scope.namespace,))


def _find_application(tree: Tree, node: Node) -> ObjectKey | None:
    """Return the Application, Kustomization or peer under which the report lists a node's objects.

    None stands for the target itself, which has all objects outside of any application.
    """
    kinds = {PATH_KIND, *APPLICATION_KINDS} if tree.side.gitops.application_rows else {PATH_KIND}
    for deployer in reversed(node.source.deployers):
        if deployer and deployer.kind in kinds:
            return deployer
    return None
