"""Compare the objects that one application has in one cluster.

An application can span clusters: its manifest may be in a management cluster, and its workloads in
`prod-eu`. Objects in different clusters can have the same name, so each cluster is compared
separately. `comparer.py` combines the results.
"""

import posixpath
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping

from foretell.engine.agent.interface import AgentTools
from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.agent.compare import compare_target
from foretell.kubernetes.agent.manifests import DiffConfig, Manifests
from foretell.kubernetes.deployers.chart_updates import assess_chart_updates
from foretell.kubernetes.deployers.releases import ReleaseObjects
from foretell.kubernetes.diff.namesakes import find_namesakes, mark_namesakes
from foretell.kubernetes.findings.cluster import ComparedApplication
from foretell.kubernetes.source_agents.cascade import Cascade
from foretell.kubernetes.source_agents.compare.applications import (
    NO_APPLICATION,
    ApplicationObjects,
    ApplicationRevision,
)
from foretell.kubernetes.source_agents.compare.failed_sources import FailedSources
from foretell.kubernetes.source_agents.compare.target import ComparedTarget
from foretell.kubernetes.source_agents.duplicates import (
    find_overwritten_objects,
    join_unique,
    locate_duplicates,
)
from foretell.kubernetes.source_agents.incomparable import LeftOut
from foretell.kubernetes.source_agents.managed_namespaces import changes_managed_namespace
from foretell.kubernetes.source_agents.pairs import SourcePair, SourcePairs, list_objects
from foretell.kubernetes.sources.objects import OWN_CLUSTER, RenderedObject, join_documents
from foretell.model.diagnostic import Diagnostic
from foretell.model.results.change import Action
from foretell.model.results.result import UNUSED_VALUES, KindResult
from foretell.prose import ObjectKey


class ClusterDiff(Frozen):
    """The diff of one application in one cluster.

    Attributes:
        is_fully_shown: False if a chart update may have effects that the diff doesn't show.
        findings_input: The changes and unmasked objects, for the built-in checks.
    """

    cluster: str
    result: KindResult
    diagnostics: tuple[Diagnostic, ...]
    is_fully_shown: bool
    findings_input: ComparedApplication


def list_clusters(application: ApplicationObjects) -> list[str]:
    """Return the clusters to compare. There is at least one, even without any objects."""
    clusters = {
        pair.source.cluster for pair in application.pairs if changes_managed_namespace(pair)
    }
    for revision in application.revisions:
        clusters.update(obj.cluster for obj in (*revision.objects, *revision.variants))
    return sorted(clusters) or [OWN_CLUSTER]


def find_namesakes_by_cluster(pairs: SourcePairs) -> dict[str, frozenset[ObjectKey]]:
    """Return each cluster's namesakes, which a diff of one application may not have."""
    keys = defaultdict[str, list[ObjectKey]](list)
    for obj in list_objects(pairs.renders):
        keys[obj.cluster].append(obj.object_key)
    return {cluster: find_namesakes(cluster_keys) for cluster, cluster_keys in keys.items()}


class ClusterComparer(Frozen):
    """Holds the inputs that all applications and clusters of a target share."""

    tools: AgentTools
    target: ComparedTarget
    pairs: SourcePairs
    cascade: Cascade
    left_out: LeftOut
    failed_sources: FailedSources
    hashed_inputs: NoRepr[frozenset[str]]
    namesakes: Mapping[str, frozenset[ObjectKey]]

    async def compare(
        self, application: ApplicationObjects, cluster: str, secrets: frozenset[str]
    ) -> ClusterDiff:
        """Return the diff with `secrets` masked. Raises AgentRejected if an object is invalid."""
        target = self.target
        base, head = self._make_manifests(application, cluster)
        config = self._make_diff_config(application, secrets)
        diff = await compare_target(
            self.tools, base, head, config, compares_revisions=target.request.compares_revisions
        )
        (result,) = diff.results
        if namesakes := self.namesakes.get(cluster):
            result = replace(result, resources=mark_namesakes(result.resources, namesakes))

        old_releases = base.releases if base else ()
        new_releases = head.releases if head else ()
        assert result.unmasked, "a comparison of manifests has real values"
        findings_input = ComparedApplication(
            result.resources,
            result.unmasked,
            application.name,
            new_releases=new_releases,
            old_releases=old_releases,
        )

        if target.links_files and application.head:
            result = _attach_source_files(result, application.head.objects, cluster)
            result = _attach_files_to_deletions(result, application.pairs, cluster)
            result = _attach_emptied_directories(result, application, cluster)

        # The releases include those of parent applications, which report their own chart updates.
        own_deployers = {pair.source.deployed_by for pair in application.pairs}
        updates = assess_chart_updates(
            [release for release in old_releases if release.deployer in own_deployers],
            [release for release in new_releases if release.deployer in own_deployers],
            result.resources,
            is_guessed=target.request.is_guessed,
        )
        diagnostics = (*diff.diagnostics, *updates.diagnostics)
        # If the changed files are known, the commit's report names them instead.
        if updates.has_unused_values and result.has_changes is False and not target.changes:
            diagnostics += (UNUSED_VALUES,)

        if cluster != OWN_CLUSTER:
            mask = target.make_mask(secrets)
            result = _attach_cluster(result, mask(cluster))
        return ClusterDiff(
            cluster,
            result,
            diagnostics=diagnostics,
            is_fully_shown=updates.is_fully_shown,
            findings_input=findings_input,
        )

    def _make_diff_config(
        self, application: ApplicationObjects, secrets: frozenset[str]
    ) -> DiffConfig:
        target = self.target
        return DiffConfig(
            target.request.settings,
            secrets,
            target.subject,
            has_findings=False,  # all applications are checked together later
            outside_git=target.request.outside_git,
            hashed_inputs=self.hashed_inputs,
            # The values of a failed source may be secrets that no render has revealed.
            without_context=self.failed_sources.failed_input_titles,
            unrendered_inputs=self.failed_sources.unrendered_input_titles & application.titles,
            lacks_values=target.request.lacks_values,
            unknown_current_hint=target.unknown_base_hint,
        )

    def _make_manifests(
        self, application: ApplicationObjects, cluster: str
    ) -> tuple[Manifests | None, Manifests | None]:
        """Return the base and the head. One is None if the whole target is new or removed."""
        base, head = application.base, application.head
        name = f"the output of {self.target.name}"
        is_partial = self._is_partial(application, cluster)

        # The other revision decides which duplicate to show. Without one, the last is shown.
        old = new = None
        if base:
            old = _select_objects(
                base, cluster, self.left_out.base, other_revision=head or base, name=name
            )
            old = replace(old, is_partial=is_partial)
        if head:
            new = _select_objects(
                head, cluster, self.left_out.head, other_revision=base or head, name=name
            )
            deleted_scopes = self.cascade.deleted_scopes.get(cluster, ())
            new = replace(new, is_partial=is_partial, deleted_scopes=deleted_scopes)
        return old, new

    def _is_partial(self, application: ApplicationObjects, cluster: str) -> bool:
        """Return whether the target may have objects that this diff doesn't cover.

        If so, an empty render must not cause the warning "the chart renders no objects".
        """
        if any(diagnostic.hides_objects for diagnostic in application.diagnostics):
            return True
        has_only_configured_path = len(self.pairs.pairs) == 1
        if has_only_configured_path:
            return False
        if cluster != OWN_CLUSTER or application.name != NO_APPLICATION:
            return True

        has_helmfile_releases = any(
            pair.source.deployer and not pair.source.has_manifest for pair in application.pairs
        )
        has_nested_applications = any(revision.nested_objects for revision in application.revisions)
        return has_helmfile_releases or has_nested_applications


def _select_objects(
    revision: ApplicationRevision,
    cluster: str,
    left_out: Collection[RenderedObject],
    *,
    other_revision: ApplicationRevision,
    name: str,
) -> Manifests:
    """Return a revision's objects in a cluster, except for `left_out` and overwritten duplicates.

    The omitted objects go into `related`, so that copies of their secrets are still masked. Those
    in `left_out` also go into `variants`, so that policy rules still get them.
    """

    def is_comparable(obj: RenderedObject) -> bool:
        return obj.cluster == cluster and obj not in left_out

    comparable = list(filter(is_comparable, revision.objects))
    overwritten = find_overwritten_objects(comparable, other_revision.objects)
    overwritten_keys = {(obj.key, obj.deployers) for obj in overwritten}

    def is_shown(obj: RenderedObject) -> bool:
        return is_comparable(obj) and (obj.key, obj.deployers) not in overwritten_keys

    text = join_unique(filter(is_shown, comparable))
    second_render = join_unique(filter(is_shown, revision.second_render))

    both_renders = revision.objects + revision.second_render
    variants = [obj for obj in both_renders if obj in left_out] + revision.variants
    omitted = [obj for obj in revision.objects if not is_comparable(obj)] + overwritten
    return Manifests(
        text,
        # Reuse the same string if both are equal, so that pickle serializes it only once.
        second_render=text if second_render == text else second_render,
        name=name,
        locations=locate_duplicates(comparable, default=name),
        values=revision.values,
        related=join_documents(omitted + revision.nested_objects),
        parsed={join_documents([obj]): obj.value for obj in both_renders + revision.nested_objects},
        releases=tuple(_list_releases(revision, comparable, cluster)),
        variants=join_unique(obj for obj in variants if obj.cluster == cluster),
        implicit_namespaces=frozenset(
            obj.identity
            for obj in both_renders + revision.variants
            if obj.cluster == cluster and obj.has_implicit_namespace
        ),
    )


def _list_releases(
    revision: ApplicationRevision, objects: Iterable[RenderedObject], cluster: str
) -> Iterator[ReleaseObjects]:
    """Yield the rules of each Helm release, Kustomization or Application, with its `objects`."""
    by_deployer = defaultdict[ObjectKey | None, list[RenderedObject]](list)
    for obj in objects:
        by_deployer[obj.deployed_by].append(obj)

    for (release_cluster, _), release in revision.deployer_rules.items():
        if release_cluster != cluster:
            continue
        templates = [obj for obj in by_deployer[release.deployer] if not obj.is_in_crds]
        crds = [obj for obj in by_deployer[release.deployer] if obj.is_in_crds]
        yield replace(
            release,
            text=join_documents(templates) if release.deployer_rules.runs_helm else "",
            crds_directory=join_documents(crds),
            members=tuple(obj.identity for obj in templates + crds),
        )


def _attach_source_files(
    result: KindResult, objects: Iterable[RenderedObject], cluster: str
) -> KindResult:
    files = {
        obj.title: posixpath.normpath(obj.file)
        for obj in objects
        if obj.cluster == cluster and obj.file
    }
    changes = (replace(change, file=files.get(change.title, "")) for change in result.resources)
    return replace(result, resources=tuple(changes))


def _attach_files_to_deletions(
    result: KindResult, pairs: Iterable[SourcePair], cluster: str
) -> KindResult:
    """Give each deleted object its former file if that still has objects, or its deployer's."""
    deleted = {change.title for change in result.resources if change.action is Action.DELETE}
    if not deleted:
        return result

    files = {}
    for pair in pairs:
        if not (pair.base and pair.head):
            continue
        head_files = {obj.file for obj in pair.head.objects if obj.file}
        deployer = pair.head.source.deployer
        deployer_file = deployer.file if deployer else ""
        for obj in pair.base.objects:
            file = obj.file if obj.file in head_files else deployer_file
            if file and obj.cluster == cluster and obj.title in deleted:
                files[obj.title] = posixpath.normpath(file)

    changes = (
        replace(change, file=change.file or files.get(change.title, ""))
        for change in result.resources
    )
    return replace(result, resources=tuple(changes))


def _attach_emptied_directories(
    result: KindResult, application: ApplicationObjects, cluster: str
) -> KindResult:
    """Record which directories lose all of their objects, as when an application is removed."""
    deleted = {change.key for change in result.resources if change.action is Action.DELETE}
    if not deleted:
        return result

    former_directories = {}
    remaining = set[str]()  # by name, because an application can have a base and an overlay
    for revision in application.revisions:
        for obj in revision.objects:
            directories = posixpath.normpath(obj.file).split("/")[:-1]
            if obj.cluster == cluster and obj.object_key in deleted:
                former_directories[obj.object_key] = directories
            else:
                remaining.update(directories)

    changes = []
    for change in result.resources:
        names = reversed(former_directories.get(change.key, []))
        emptied = tuple(name for name in names if name not in remaining)
        changes.append(replace(change, emptied_directories=emptied))
    return replace(result, resources=tuple(changes))


def _attach_cluster(result: KindResult, cluster: str) -> KindResult:
    note = f"cluster {cluster}"
    changes = (
        replace(change, cluster=cluster, notes=(*change.notes, note)) for change in result.resources
    )
    return replace(result, resources=tuple(changes))
