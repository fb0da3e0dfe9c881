"""Compare the base and the head of a target, with a separate outcome for each application.

A target here is often a whole cluster. If a pull request edits `apps/web`, then `web` gets a diff,
and the other applications are marked as unaffected without being compared. Objects outside of any
application, such as all those of a plain Helm chart, form the group `NO_APPLICATION`.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected
from foretell.frozen import Frozen, replace
from foretell.kubernetes.agent.base import UNAFFECTED
from foretell.kubernetes.deployers.deleted_scopes import find_scope
from foretell.kubernetes.diff.comparison import SCHEME
from foretell.kubernetes.exports.review import review_with_exports
from foretell.kubernetes.findings.checks.projects import APPLICATION, PROJECT
from foretell.kubernetes.findings.cluster import (
    NO_UNRENDERED_POLICIES,
    ClusterInput,
    ComparedApplication,
)
from foretell.kubernetes.findings.collect import collect_findings
from foretell.kubernetes.helm.rule_input import changes_a_deployer
from foretell.kubernetes.objects.identity import Identity
from foretell.kubernetes.source_agents import argo
from foretell.kubernetes.source_agents.cascade import Cascade
from foretell.kubernetes.source_agents.compare.application_names import choose_application_names
from foretell.kubernetes.source_agents.compare.applications import (
    NO_APPLICATION,
    ApplicationObjects,
    group_by_application,
)
from foretell.kubernetes.source_agents.compare.cluster_diff import (
    ClusterComparer,
    ClusterDiff,
    find_namesakes_by_cluster,
    list_clusters,
)
from foretell.kubernetes.source_agents.compare.contents import list_contents
from foretell.kubernetes.source_agents.compare.environments import (
    find_exports,
    index_environments,
    list_environments,
    name_cluster,
)
from foretell.kubernetes.source_agents.compare.failed_sources import UNKNOWN_RESULT, FailedSources
from foretell.kubernetes.source_agents.compare.joint_breaks import JointCheck
from foretell.kubernetes.source_agents.compare.shared_secrets import (
    find_hashed_inputs,
    find_shared_secrets,
    list_input_values,
)
from foretell.kubernetes.source_agents.compare.target import ComparedTarget
from foretell.kubernetes.source_agents.compare.uses import (
    is_unknown_only_by_unfollowed_deployers,
    list_idle_uses,
    list_uses,
)
from foretell.kubernetes.source_agents.duplicates import merge_duplicate_messages
from foretell.kubernetes.source_agents.incomparable import LeftOut
from foretell.kubernetes.source_agents.managed_namespaces import find_managed_namespaces
from foretell.kubernetes.source_agents.pairs import SourcePair, SourcePairs, list_objects
from foretell.kubernetes.sources.argo_signs import may_define_cluster
from foretell.kubernetes.sources.objects import OWN_CLUSTER, RenderedObject
from foretell.model.diagnostic import Diagnostic, is_unknown
from foretell.model.digest import digest
from foretell.model.finding import Finding
from foretell.model.results.result import Done, KindResult, Unmasked, get_facts, with_facts
from foretell.model.results.round_facts import RemoteChange, RoundFacts, list_remote_changes
from foretell.model.status.rollup import aggregate_has_changes
from foretell.prose import Mask
from foretell.reasons import Reason
from foretell.secrets.names import get_name_patterns
from foretell.system.target_secrets import list_target_secrets
from foretell.text.nested import get_field

_REASONS_THAT_KEEP_SUBJECT = (Reason.NEW_ERROR, Reason.ONE_SIDE, Reason.NOT_COMPARABLE)
"""Their messages are built around the subject, as in "it is unknown whether X changes"."""

_SKIPPED_RELATED_SOURCES = Diagnostic(
    Reason.SKIPPED_RELATED_SOURCES,
    "too many other charts may relate to this change, so the checks saw only some of them. To "
    "check against all of them, plan with `--all`",
    is_preexisting=True,
)
_ADMISSION_POLICIES = Diagnostic(
    Reason.NOT_CHECKED,
    "the cluster's Kyverno or Gatekeeper policies weren't evaluated. To test them, run them on "
    "the output of `foretell render`",
    is_preexisting=True,
)


class ApplicationComparer(Frozen):
    """Compares all applications of one target.

    Attributes:
        pairs: The renders of each source (a directory, chart or file) in both revisions.
        cascade: The effects that cross applications, such as a deleted Namespace.
        left_out: The objects that can't be compared, because a render is incomplete.
        diagnostics: The things that the plan couldn't determine. They may still contain secrets.
    """

    tools: AgentTools
    target: ComparedTarget
    pairs: SourcePairs
    cascade: Cascade
    left_out: LeftOut
    diagnostics: Sequence[Diagnostic]

    async def compare(self) -> Done:
        """Return the target's own outcome, with those of the applications in `applications`."""
        target, pairs = self.target, self.pairs
        applications = self._list_applications()
        affected: list[ApplicationObjects] = []
        unaffected: list[ApplicationObjects] = []
        for application in applications:
            if self._may_change(application):
                affected.append(application)
            else:
                unaffected.append(application)

        failed_sources = FailedSources(target, pairs, self.tools.isolation)
        shared_secrets = await find_shared_secrets(target, pairs, affected, self.tools.isolation)
        common_secrets = target.request.placeholders | await failed_sources.guess_secrets()
        names = get_name_patterns(target.request.settings)
        hashed_inputs = await find_hashed_inputs(pairs, names, self.tools.isolation)
        common_secrets |= hashed_inputs

        comparer = ClusterComparer(
            self.tools,
            target,
            pairs,
            cascade=self.cascade,
            left_out=self.left_out,
            failed_sources=failed_sources,
            hashed_inputs=hashed_inputs,
            namesakes=find_namesakes_by_cluster(pairs) if affected else {},
        )
        outcomes = {application.name: UNAFFECTED for application in applications}
        all_diffs: list[ClusterDiff] = []
        for application in filter(self._is_requested, affected):
            secrets = common_secrets.union(shared_secrets.get(application.name, ()))
            outcome, diffs = await _compare_application(
                comparer, application, secrets, is_only_one=len(applications) == 1
            )
            all_diffs += diffs
            outcomes[application.name] = self._add_masked_evidence(outcome, application, secrets)

        outcomes = await _add_findings(
            outcomes, all_diffs, unaffected=unaffected, target=target, pairs=pairs, tools=self.tools
        )

        outcomes = _name_broken_applications(outcomes, applications)
        if any(cluster.environment for cluster in target.side.gitops.clusters):
            cluster_secrets = list(filter(may_define_cluster, list_objects(pairs.renders)))
            registered = await self.tools.isolation.run(argo.read_clusters, cluster_secrets)
            environments = index_environments(target.side.gitops.clusters, registered)
            for application in applications:
                outcomes[application.name] = replace(
                    outcomes[application.name],
                    environments=list_environments(application, environments),
                    cluster_name=name_cluster(application, target.side.gitops.clusters),
                )

        # The target is either the one application that a request selects, or the objects outside of
        # any application. Only the former is also listed in `applications`.
        target_outcome = outcomes[target.request.application or NO_APPLICATION]
        outcomes.pop(NO_APPLICATION, None)
        facts = get_facts(target_outcome)
        facts = replace(facts, uses=(*facts.uses, *list_idle_uses(target, pairs)))
        return with_facts(replace(target_outcome, applications=outcomes), facts)

    def _list_applications(self) -> list[ApplicationObjects]:
        # A request can select an application without its cluster, whose own diff is then omitted.
        omits_cluster = bool(self.target.request.application)
        names = choose_application_names(self.target, self.pairs, self.left_out)
        applications = group_by_application(
            self.pairs, self.cascade, self.diagnostics, names, inherit_diagnostics=omits_cluster
        )
        if omits_cluster:
            del applications[NO_APPLICATION]
        return list(applications.values())

    def _is_requested(self, application: ApplicationObjects) -> bool:
        """`foretell render web` needs only the secrets of the others, and drops their outcomes."""
        name = self.target.request.only_application
        return name is None or name in application.name.split("/")

    def _may_change(self, application: ApplicationObjects) -> bool:
        """Return False only if it's proven that the application can't change."""
        if self.target.request.plans_all or not self.pairs.tracks_files:
            return True
        if not application.is_unaffected:
            return True

        # Even an unchanged object is deleted if another application deletes its Namespace or CRD.
        deleted = self.cascade.deleted_scopes
        if not deleted:
            return False
        return any(
            find_scope(deleted.get(obj.cluster, ()), obj.identity)
            for obj in application.head_or_base.objects
        )

    def _add_masked_evidence(
        self, outcome: Done, application: ApplicationObjects, secrets: frozenset[str]
    ) -> Done:
        """Add the files and remote versions that an application uses, and mask its diagnostics."""
        mask = self.target.make_mask(secrets | list_target_secrets())
        files = {file for pair in application.pairs for file in pair.changed_files}
        affected = [pair for pair in application.pairs if pair.is_affected]
        effects = [pair.effects for pair in affected] if self.pairs.tracks_files else []
        facts = replace(
            get_facts(outcome),
            remotes=tuple(_list_masked_remote_changes(application, mask)),
            shown_files=tuple(sorted({path for one in effects for path in one.shown})),
            unseen_files=tuple(sorted({path for one in effects for path in one.unseen})),
            changes_only_charts=bool(files) and all(one.changes_only_charts for one in effects),
            depends_on_cluster=any(map(_changes_querying_chart, affected)),
            uses=tuple(list_uses(self.target, self.pairs, application, mask)),
            lacks_only_deployers=is_unknown_only_by_unfollowed_deployers(application, outcome),
        )
        if self.target.request.lists_sources:
            facts = replace(facts, sources=tuple(list_contents(application, mask)))
        return replace(
            with_facts(outcome, facts),
            diagnostics=tuple(_mask_diagnostics(outcome.diagnostics, application, mask)),
            changed_files=tuple(sorted(files)) if self.pairs.tracks_files else None,
        )


def _changes_querying_chart(pair: SourcePair) -> bool:
    """Return whether a chart that queries the cluster gets other templates or values."""
    old, new = pair.charts
    inputs = {(chart.templates_digest, chart.values, chart.defaults) for chart in old}
    return any(
        chart.cluster_reads and (chart.templates_digest, chart.values, chart.defaults) not in inputs
        for chart in new
    )


async def _compare_application(
    comparer: ClusterComparer,
    application: ApplicationObjects,
    secrets: frozenset[str],
    *,
    is_only_one: bool,
) -> tuple[Done, list[ClusterDiff]]:
    """Return the outcome, and for the checks, the diff of each cluster up to the first failure."""
    diffs = []
    try:
        with mask_errors(secrets):
            for cluster in list_clusters(application):
                diff = await comparer.compare(application, cluster, secrets)
                diffs.append(diff)
            return await _combine_cluster_diffs(comparer, application, diffs, secrets), diffs
    except AgentRejected as error:
        if is_only_one:
            raise
        # One invalid application must not hide the diffs of the others.
        return Done((UNKNOWN_RESULT,), failure=error.message), diffs


async def _combine_cluster_diffs(
    comparer: ClusterComparer,
    application: ApplicationObjects,
    diffs: Sequence[ClusterDiff],
    secrets: frozenset[str],
) -> Done:
    """Return the application's outcome, still without findings and with unmasked diagnostics.

    A diagnostic that hides objects, such as a chart that can't be downloaded, removes the result's
    content hash. Unless it's pre-existing, it also adds a second, Unknown result with the diff of
    the input files.
    """
    result = _merge_cluster_results([diff.result for diff in diffs])
    if not all(diagnostic.is_note for diagnostic in application.diagnostics):
        # The hash wouldn't cover the missing objects, or the real inputs behind an assumption.
        result = replace(result, content_hash="", plan_key_id="")

    results = [result]
    if is_unknown(application.diagnostics):
        all_secrets = secrets.union(result.unmasked.secrets if result.unmasked else ())
        results.append(await comparer.failed_sources.diff_changed_inputs(application, all_secrets))

    diagnostics = list(application.diagnostics)
    for diff in diffs:
        diagnostics += diff.diagnostics
    if result.has_changes:
        if comparer.pairs.skips_admission_policies:
            diagnostics.append(_ADMISSION_POLICIES)
        if any(diff.cluster in comparer.pairs.skipped_related_sources for diff in diffs):
            diagnostics.append(_SKIPPED_RELATED_SOURCES)

    # With `follow: false`, the diff shows an edited HelmRelease, but not the objects of its chart.
    shows_deployed_objects = comparer.target.side.gitops.follow or not changes_a_deployer(result)
    is_fully_shown = shows_deployed_objects and all(diff.is_fully_shown for diff in diffs)
    done = Done(tuple(results), diagnostics=tuple(merge_duplicate_messages(diagnostics)))
    return with_facts(done, RoundFacts(is_fully_shown=is_fully_shown))


def _merge_cluster_results(results: Sequence[KindResult]) -> KindResult:
    """Return one result for all clusters, so that a policy rule gets all changes at once."""
    if len(results) == 1:
        return results[0]
    hashes = [result.content_hash for result in results]
    return replace(
        results[0],
        current="---\n".join(result.current for result in results if result.current),
        proposed="---\n".join(result.proposed for result in results if result.proposed),
        has_changes=aggregate_has_changes(result.has_changes for result in results),
        content_hash=digest(SCHEME, hashes) if all(hashes) else "",
        diff="".join(result.diff or "" for result in results),
        additions=sum(result.additions for result in results),
        deletions=sum(result.deletions for result in results),
        resources=tuple(change for result in results for change in result.resources),
        suppressed=sum(result.suppressed for result in results),
        unmasked=_merge_unmasked([result.unmasked for result in results if result.unmasked]),
    )


def _merge_unmasked(clusters: Sequence[Unmasked]) -> Unmasked:
    return Unmasked(
        current=[obj for cluster in clusters for obj in cluster.current],
        proposed=[obj for cluster in clusters for obj in cluster.proposed],
        changes=tuple(change for cluster in clusters for change in cluster.changes),
        secrets=frozenset(secret for cluster in clusters for secret in cluster.secrets),
        variants=tuple(variant for cluster in clusters for variant in cluster.variants),
    )


def _list_masked_remote_changes(
    application: ApplicationObjects, mask: Mask
) -> Iterator[RemoteChange]:
    for pair in application.pairs:
        if pair.head and pair.is_affected:
            old_remotes = pair.base.remotes if pair.base else frozenset()
            for change in list_remote_changes(old_remotes, pair.head.remotes):
                old_version = change.before and mask(change.before)
                yield replace(change, before=old_version, after=mask(change.after))


def _mask_diagnostics(
    diagnostics: Iterable[Diagnostic], application: ApplicationObjects, mask: Mask
) -> Iterator[Diagnostic]:
    """Mask the texts, and drop each subject that only repeats the application's name.

    The report already names the application. Without a subject such as `Application/argocd/web`, it
    can merge the equal diagnostics of several applications. A pre-existing problem keeps its
    subject, because it's listed apart from the applications.
    """
    deployers = filter(None, (pair.source.deployed_by for pair in application.pairs))
    own = {
        key for key in deployers if application.name in (key.name, f"{key.namespace}/{key.name}")
    }
    for diagnostic in diagnostics:
        drops_subject = (
            diagnostic.about in own
            and diagnostic.reason not in _REASONS_THAT_KEEP_SUBJECT
            and not (diagnostic.is_preexisting and diagnostic.hides_objects)
        )
        yield (diagnostic.with_subject(None) if drops_subject else diagnostic).masked(mask)


def _find_restarts(pairs: Sequence[SourcePair], cluster: str) -> set[Identity]:
    """Return the objects of a cluster whose pod template is new or different."""
    base = list_objects(pair.base for pair in pairs if pair.base)
    old_templates = {obj.key: get_field(obj.value, "spec", "template") for obj in base}
    return {
        obj.identity
        for obj in list_objects(pair.head for pair in pairs if pair.head)
        if obj.cluster == cluster
        and get_field(obj.value, "spec", "template") != old_templates.get(obj.key)
    }


async def _add_findings(
    outcomes: Mapping[str, Done],
    cluster_diffs: Sequence[ClusterDiff],
    *,
    unaffected: Iterable[ApplicationObjects],
    target: ComparedTarget,
    pairs: SourcePairs,
    tools: AgentTools,
) -> dict[str, Done]:
    """Return the outcomes by application name, each with the findings that its changes cause.

    Applications are compared one by one, but checked together for each cluster, because their
    objects refer to each other. For example, `infra` may delete a ConfigMap that a Deployment of
    `web` mounts.

    Args:
        unaffected: The applications that weren't compared. The checks look up objects in them.
    """
    compared_by_cluster = defaultdict[str, list[ComparedApplication]](list)
    for diff in cluster_diffs:
        compared_by_cluster[diff.cluster].append(diff.findings_input)

    unaffected_by_cluster = defaultdict[str, list[RenderedObject]](list)
    for application in unaffected:
        for obj in application.head_or_base.objects:
            unaffected_by_cluster[obj.cluster].append(obj)

    peers = pairs.peers
    peer_renders = [peer.head for peer in peers.related if peer.head]
    peer_objects = list_objects(peer_renders)
    # `peers.secrets` has the secrets in their values. But a Secret is searched with its inputs.
    secret_inputs = [
        values
        for render in peer_renders
        if any(obj.kind == "Secret" for obj in render.objects)
        for values in render.values
    ]

    whole = replace(pairs, pairs=[*pairs.pairs, *peers.pairs])
    renders = [*(peer.head for peer in peers.pairs if peer.head), *pairs.head]
    lacks_objects = any(render.lacks_objects for render in renders)
    fully_rendered = {render.source.deployed_by for render in renders if not render.lacks_objects}
    argo_objects = {
        obj.key: obj.value
        for obj in list_objects(renders)
        if (obj.group, obj.kind) in (APPLICATION, PROJECT)
    }

    outcomes = dict(outcomes)
    for cluster, compared in compared_by_cluster.items():
        lacks_related_sources = cluster in pairs.skipped_related_sources
        kube_version = target.side.context.settings.kube_version if cluster == OWN_CLUSTER else None
        unrendered = pairs.unrendered_policies.get(cluster, NO_UNRENDERED_POLICIES)
        others = (f"the deployment `{slug}`" for slug in target.request.enforcing_deployments)
        related = unaffected_by_cluster[cluster]
        cluster_input = ClusterInput(
            compared,
            target.request.settings,
            [obj.value for obj in (*related, *peer_objects) if obj.cluster == cluster],
            related_values=[*list_input_values(pairs, related), *secret_inputs],
            secrets=peers.secrets,
            restarted_by_peers=_find_restarts(peers.related, cluster),
            has_render_problems=lacks_objects or lacks_related_sources,
            lacks_related_sources=lacks_related_sources,
            kube_version=kube_version or "",
            placeholders=target.request.placeholders,
            rendered_deployers=fully_rendered,
            argo_objects=list(argo_objects.values()),
            unrendered_policies=replace(unrendered, sources=[*unrendered.sources, *others]),
            managed_namespaces=find_managed_namespaces(whole, cluster, compared),
        )
        services = target.side.context.services
        if exports := find_exports(target, cluster):
            review = await review_with_exports(cluster_input, exports, services)
        else:
            review = await collect_findings(cluster_input, tools.isolation, tools.api_servers)
        joint = JointCheck(
            services,
            target.request.own_path,
            pairs,
            cluster,
            own_input=cluster_input,
            unaffected=related,
        )
        review = review.extend(await joint.find_breaks(review))

        for name in {application.name for application in compared}:
            main_result, *other_results = outcomes[name].results
            results = review.add_to(main_result, name), *other_results
            outcomes[name] = replace(outcomes[name], results=results)
    return outcomes


def _name_broken_applications(
    outcomes: Mapping[str, Done], applications: Sequence[ApplicationObjects]
) -> dict[str, Done]:
    """Set `application` in each finding whose object belongs to one other application."""

    def attribute(finding: Finding, cause: str) -> Finding:
        match [other.name for other in applications if finding.object in other.titles]:
            case [name] if name != cause:
                return replace(finding, application=name)
            case _:
                return finding

    named = dict(outcomes)
    for name, outcome in outcomes.items():
        main, *others = outcome.results
        if findings := tuple(attribute(finding, name) for finding in main.findings):
            named[name] = replace(outcome, results=(replace(main, findings=findings), *others))
    return named
