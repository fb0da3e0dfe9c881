"""Select the sources that read no changed file, but matter because an object has changed.

A source is the directories or charts that are deployed together. It can matter in two ways:

- Its objects change too. For example, they're in a Namespace that the commit deletes, or its
  deployer (its Kustomization, HelmRelease or Application) reads values from an edited Secret.
- A chart, check or policy rule reads its unchanged objects, such as a CRD or an AppProject.

The pass renders the newly selected sources, and then calls `select_consequences` again.
"""

from collections import defaultdict
from collections.abc import Sequence
from functools import partial

from foretell.kubernetes.diff.deleted_scopes import DeletedScope
from foretell.kubernetes.diff.identity import ObjectKey
from foretell.kubernetes.findings.surroundings import LookupKey
from foretell.kubernetes.flux.references import FluxReference, can_be_referenced, list_references_to
from foretell.kubernetes.gitops.cascade import Cascade, follow_cascade
from foretell.kubernetes.gitops.compare.application_names import APPLICATION_KINDS
from foretell.kubernetes.gitops.pairs import list_objects
from foretell.kubernetes.gitops.walk.cluster_facts import reads_cluster_apis
from foretell.kubernetes.gitops.walk.pairing import make_pairs
from foretell.kubernetes.gitops.walk.related import RelatedSources, RevisionObjects
from foretell.kubernetes.gitops.walk.selection import RenderReason, SourceEntry, SourceSelection
from foretell.kubernetes.gitops.walk.word_search import has_any_lookup_key, may_refer_to_any
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.model.context import DispatchContext
from foretell.text.nested import get_map

_MAY_DEFINE_PROJECT = partial(has_any_lookup_key, [LookupKey(("AppProject",))])
_MAY_DEFINE_CRD = partial(
    has_any_lookup_key, [LookupKey(("CustomResourceDefinition", "openAPIV3Schema"))]
)


async def select_consequences(
    selection: SourceSelection, related: RelatedSources, context: DispatchContext
) -> bool:
    """Select sources based on the renders so far. Return whether there is more to render."""
    # All deployers in the renders are visited by now, so a spec that only one revision has is a
    # real change.
    for fingerprint in selection.find_unpaired():
        selection.mark_affected(fingerprint)
    if not selection.has_affected or all(map(selection.is_affected, selection.entries)):
        return False

    old_count = len(selection.reasons)
    pairs = make_pairs(selection)
    objects = RevisionObjects(base=list_objects(pairs.base), head=list_objects(pairs.head))

    # 1. Sources whose objects may change too. Step 2 depends on which sources are affected.
    cascade = await follow_cascade(pairs, selection.isolation)
    for entry in selection.entries:
        if entry.source.key in cascade.disturbed:  # its deployer is recreated or resumed, say
            selection.mark_affected(entry.fingerprint)
    await _select_referring_deployers(selection, objects.changed)
    await _select_in_deleted_scopes(selection, cascade)

    # 2. Unchanged sources that the plan needs, however many they are.
    if _may_need_project(objects):
        await selection.select_matching(
            _MAY_DEFINE_PROJECT, selection.entries, RenderReason.PROJECT
        )
    if any(map(reads_cluster_apis, pairs.renders)):
        await selection.select_matching(_MAY_DEFINE_CRD, selection.entries, RenderReason.APIS)
    if context.needs_all_objects:
        _select_whole_applications(selection)

    # 3. Unchanged sources for the checks. These have a budget, which steps 1 and 2 don't use up.
    await related.select_by_lookup_keys(objects)
    if len(selection.reasons) > old_count:
        return True

    # 4. Remote charts are slow, so they're searched for a missing CRD only if nothing else is left.
    return await related.select_crd_charts(objects)


async def _select_referring_deployers(
    selection: SourceSelection, changed: Sequence[RenderedObject]
) -> None:
    """Select the Flux deployers that name a changed object, and the sources that may have one."""
    # The content of a readable object is copied into the spec, so editing it changes the spec. An
    # unreadable one, such as an encrypted Secret, has to be matched by name.
    references = {reference for manifest in changed for reference in list_references_to(manifest)}
    for entry in selection.entries:
        if references.intersection(entry.source.references):
            selection.mark_affected(entry.fingerprint)

    # In HelmRelease -> HelmChart -> HelmRepository, the release never names the edited repository.
    charts = [
        chart
        for side in selection.sides
        for chart in side.referable_objects
        if chart.kind == "HelmChart" and _read_source_ref(chart) in references
    ]
    references_by_cluster = defaultdict[str, set[FluxReference]](set)
    for manifest in filter(can_be_referenced, (*changed, *charts)):
        references_by_cluster[manifest.cluster].update(list_references_to(manifest))
    await selection.select_by_cluster(may_refer_to_any, references_by_cluster, RenderReason.REFERS)


def _read_source_ref(chart: RenderedObject) -> FluxReference:
    source_ref = get_map(chart.value, "spec", "sourceRef")
    kind = str(source_ref.get("kind"))
    name = str(source_ref.get("name"))
    return FluxReference(chart.cluster, kind, chart.namespace, name)


async def _select_in_deleted_scopes(selection: SourceSelection, cascade: Cascade) -> None:
    """Select the sources that mention a deleted Namespace, or a deleted CRD's group and kind."""
    lookup_keys = {
        cluster: [_make_lookup_key(scope) for scope in scopes]
        for cluster, scopes in cascade.deleted_scopes.items()
    }
    await selection.select_by_cluster(has_any_lookup_key, lookup_keys, RenderReason.DELETED_SCOPE)


def _make_lookup_key(scope: DeletedScope) -> LookupKey:
    if scope.kind:
        group, kind = scope.kind
        return LookupKey((group, kind))
    return LookupKey((scope.namespace,))


def _may_need_project(objects: RevisionObjects) -> bool:
    """Return whether an Application changes or gains an object, which its AppProject may forbid."""
    base_keys = {manifest.key for manifest in objects.base}
    for manifest in objects.changed:
        is_new = manifest.key not in base_keys
        if is_new and manifest.deployed_by and manifest.deployed_by.kind == "Application":
            return True
        if not is_new and manifest.kind == "Application":
            return True
    return False


def _select_whole_applications(selection: SourceSelection) -> None:
    """Select all sources of each application that has an affected source."""
    entries = selection.entries
    affected = {_find_application(entry) for entry in entries if selection.is_affected(entry)}
    fingerprints = (entry.fingerprint for entry in entries if _find_application(entry) in affected)
    selection.select(fingerprints, RenderReason.RULES)


def _find_application(entry: SourceEntry) -> ObjectKey | None:
    """Return the Application or Kustomization under which the report lists an entry's objects.

    None stands for the target itself, which has all objects outside of any application.
    """
    if entry.side.context.config.application_rows:
        for deployer in reversed(entry.source.deployers):
            if deployer and deployer.kind in APPLICATION_KINDS:
                return deployer
    return None
