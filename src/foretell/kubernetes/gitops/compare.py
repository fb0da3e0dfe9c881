"""Compare the source pairs of a target, separately for each application that can change."""

import posixpath
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import filterfalse

from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected
from foretell.kubernetes.agent.base import UNAFFECTED
from foretell.kubernetes.agent.compare import compare_target
from foretell.kubernetes.agent.manifests import DiffConfig, Manifests
from foretell.kubernetes.diff.chart_updates import assess_chart_updates
from foretell.kubernetes.diff.comparison import SCHEME
from foretell.kubernetes.diff.effects import find_scope
from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.diff.releases import ReleaseObjects
from foretell.kubernetes.flux.references import list_references
from foretell.kubernetes.gitops.applications import (
    NO_APPLICATION,
    ApplicationObjects,
    assign_to_applications,
    divide_into_applications,
    list_application_manifests,
    list_releases,
    name_applications,
)
from foretell.kubernetes.gitops.cascade import Cascade
from foretell.kubernetes.gitops.findings import ComparedClusters
from foretell.kubernetes.gitops.incomparable import (
    LeftOut,
    find_overwritten_objects,
    list_own_problems,
)
from foretell.kubernetes.gitops.pairs import SourcePair, SourcePairs, list_objects
from foretell.kubernetes.gitops.shared_secrets import find_shared_secrets
from foretell.kubernetes.gitops.uses import lacks_only_deployers, list_idle_uses, list_uses
from foretell.kubernetes.helm.rule_input import changes_a_deployer
from foretell.kubernetes.sources.config import DirectoryConfig
from foretell.kubernetes.sources.objects import RenderedObject, join_documents
from foretell.kubernetes.unrendered import ChangedInputs, diff_inputs, list_input_secrets
from foretell.model.context import DispatchContext
from foretell.model.diagnostic import Diagnostic, is_unknown
from foretell.model.digest import digest
from foretell.model.evidence import list_remote_changes
from foretell.model.result import (
    UNRENDERED,
    ChangeValues,
    Done,
    KindResult,
    ObjectVariant,
    Unmasked,
)
from foretell.model.rollup import aggregate_has_changes
from foretell.reasons import Reason
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.system.reads import Changes

_NOTHING_UNRENDERED = KindResult(UNRENDERED, "", "", has_changes=None)
_SKIPPED_RELATED_SOURCES = Diagnostic(
    Reason.SKIPPED_RELATED_SOURCES,
    "too many other charts may relate to this change, so the checks saw only some of them. To "
    "check against all of them, plan with `--all`",
    is_preexisting=True,
)
_ADMISSION_POLICIES = Diagnostic(
    Reason.NOT_CHECKED,
    "the cluster's Kyverno or Gatekeeper policies weren't evaluated. To test them, pass them the "
    "output of `foretell render`",
    is_preexisting=True,
)


@dataclass(frozen=True, slots=True)
class ComparedTarget:
    """What the comparison needs to know about a target.

    `subject` is what messages call its source, such as "the chart", and `name` is its path.
    `config` is that of the last side. `links_files` means that the files of its objects are those
    of the pull request. `placeholders` stand for secrets, and `credentials` are those of its URLs.
    `outside_git` has the renderer's inputs that don't come from git. It and `changes` are None if
    they're unknown.
    """

    context: DispatchContext
    config: DirectoryConfig
    subject: str
    name: str
    links_files: bool
    placeholders: frozenset[str]
    credentials: frozenset[str] = field(repr=False)
    outside_git: tuple[str, ...] | None = field(repr=False)
    changes: Changes | None
    unknown_current_hint: str


@dataclass(frozen=True)
class ApplicationComparer:
    """Turns the pairs of a target, and the `diagnostics` about them, into its diff."""

    tools: AgentTools
    target: ComparedTarget
    pairs: SourcePairs
    cascade: Cascade
    left_out: LeftOut
    diagnostics: Sequence[Diagnostic]

    async def compare(self) -> Done:
        """Return the target's diff, with a diff for each application that is shown separately."""
        context, placeholders = self.target.context, self.target.placeholders
        mask = self._make_mask(placeholders)
        applications = self._make_applications(mask)
        affected = [
            application for application in applications.values() if self._is_affected(application)
        ]
        shared_secrets = await self._find_shared_secrets(affected)
        input_secrets = await self._find_input_secrets()
        diffs = dict.fromkeys(applications, UNAFFECTED)
        for application in affected:
            secrets = placeholders.union(input_secrets, shared_secrets.get(application.name, ()))
            try:
                with mask_errors(secrets):
                    diff = await self._compare_application(application, secrets)
            except AgentRejected as error:
                if len(applications) == 1:
                    raise
                diff = Done((_NOTHING_UNRENDERED,), failure=error.message)
            diffs[application.name] = self._add_sources(diff, application, secrets)
        diffs = await self._clusters.add_findings(
            diffs, list(applications.values()), self.tools.isolation
        )

        # The target's own diff has the objects that belong to no application.
        separate = {name: diff for name, diff in diffs.items() if name != NO_APPLICATION}
        own = diffs[context.application]
        idle_uses = list_idle_uses(self.pairs, self.target.config, mask)
        return replace(own, applications=separate, uses=(*own.uses, *idle_uses))

    @cached_property
    def _clusters(self) -> ComparedClusters:
        target = self.target
        return ComparedClusters(
            target.context.compare,
            target.config.kube_version or "",
            self.pairs,
            target.placeholders,
            self.tools.api_servers,
        )

    def _make_mask(self, secrets: Iterable[str]) -> Callable[[str], str]:
        return Secrets(get_name_patterns(self.target.context.compare), secrets).mask_text

    def _make_applications(self, mask: Callable[[str], str]) -> Mapping[str, ApplicationObjects]:
        """Return the applications to show: those that the inventory lists, or else all."""
        context, pairs = self.target.context, self.pairs
        objects = list_objects(pairs.renders)
        listed = {
            context.application,
            *(application.name for application in context.applications),
        } - {NO_APPLICATION}
        application_names: Mapping[str, str] = {}
        if listed:
            manifests = list_application_manifests(objects)
            application_names = {item.title: item.name for item in manifests if item.name in listed}
        elif self.target.config.application_rows:
            # If a parent is broken, it's unknown whether its applications remain. They stay in the
            # parent's diff.
            left_out = self.left_out.current | self.left_out.proposed
            comparable = [item for item in objects if item not in left_out]
            application_names = name_applications(list_application_manifests(comparable), mask)
        rules = []
        if pairs.has_current:
            rules.append(self.cascade.current)
        if pairs.has_proposed:
            rules.append(self.cascade.proposed)
        applications = divide_into_applications(pairs.sides, rules, application_names, listed)
        assign_to_applications(
            applications, pairs.pairs, self.diagnostics, inherit=bool(context.application)
        )
        if context.application:
            del applications[NO_APPLICATION]
        return applications

    def _is_affected(self, application: ApplicationObjects) -> bool:
        """Return False if it's proven that the application can't change."""
        if self.target.context.plans_all or not (
            self.pairs.tracks_files and application.is_unaffected
        ):
            return True
        if scopes := self.cascade.deleted_scopes:  # a Namespace or CRD takes its objects along
            for item in application.sides[-1].objects:
                if find_scope(scopes.get(item.cluster, ()), item.identity):
                    return True
        return False

    async def _find_shared_secrets(
        self, applications: Sequence[ApplicationObjects]
    ) -> Mapping[str, Sequence[str]]:
        """Return the secrets to mask in each application that contains one from elsewhere.

        An application can get a secret from any Secret, or from a Flux or Argo CD object above it.
        """
        application_objects: dict[str, list[KubeObject]] = {}
        parents = set[str]()
        for application in applications:
            # These deployers belong to another application.
            parents |= application.deployers - application.titles
            if application.name != NO_APPLICATION:  # every application is nested in that group
                own: list[RenderedObject] = []
                for side in application.sides:
                    own += [*side.objects, *side.second_render]
                application_objects[application.name] = _list_unique(own)
        if not application_objects:
            return {}

        objects, values = [], []
        inputs = []
        for render in self.pairs.renders:
            if any(item.kind == "Secret" for item in render.objects):
                inputs.append(render.values)
            for item in render.objects:
                if item.kind == "Secret" or item.title in parents:
                    objects.append(item)
            for layer in render.values:
                if render.source.title in parents or is_secret_manifest(layer):
                    values.append(layer)
        secrets, application_names = await self.tools.isolation.run(
            find_shared_secrets,
            _list_unique(objects),
            values,
            application_objects,
            settings=self.target.context.compare,
            inputs=inputs,
            outside_git=self.target.outside_git,
        )
        return dict.fromkeys(application_names, secrets)

    @cached_property
    def _failed_pairs(self) -> list[SourcePair]:
        """The affected sources that fail on a side, whose Secrets therefore prove nothing."""
        failed = []
        for pair in self.pairs.affected:
            # After a failed `required`, the objects have a placeholder in place of the value.
            problems = (
                *list_own_problems(pair.after, pair.before),
                *list_own_problems(pair.before, pair.after),
            )
            lacks_objects = any(render.lacks_objects for render in pair.renders)
            if lacks_objects or any(problem.is_error for problem in problems):
                failed.append(pair)
        return failed

    @cached_property
    def _failed_input_titles(self) -> frozenset[str]:
        """The objects that pass values to the failed sources."""
        return self._list_input_titles(self._failed_pairs)

    @cached_property
    def _unrendered_input_titles(self) -> frozenset[str]:
        """The objects that pass values to a source that is skipped, or fails, on both sides."""
        return self._list_input_titles(pair for pair in self.pairs.pairs if pair.is_unrendered)

    def _list_input_titles(self, pairs: Iterable[SourcePair]) -> frozenset[str]:
        """Return the deployers of these sources, and the ConfigMaps that those read."""
        titles = set[str]()
        for pair in pairs:
            for render in pair.renders:
                titles.update(render.source.deployers)
        for render in self.pairs.renders:
            deployer = render.source.deployer
            if deployer and deployer.title in titles:
                for reference in list_references(deployer, ()):
                    if reference.kind == "ConfigMap":
                        titles.add(f"ConfigMap/{reference.namespace}/{reference.name}")
        return frozenset(titles)

    async def _find_input_secrets(self) -> frozenset[str]:
        """Return the values to mask in the files and objects that the failed sources read."""
        if not self._failed_pairs:
            return frozenset()
        inputs = self._make_changed_inputs(self._failed_pairs, self.target.placeholders)
        objects = defaultdict[str, list[KubeObject]](lambda: [{}, {}])
        for side, renders in enumerate((self.pairs.current, self.pairs.proposed)):
            for item in list_objects(renders):
                if item.title in self._failed_input_titles:
                    objects[str(item.key)][side] = item.value
        inputs = replace(inputs, settings={**inputs.settings, **objects})
        return await self.tools.isolation.run(list_input_secrets, inputs)

    async def _compare_application(
        self, application: ApplicationObjects, secrets: frozenset[str]
    ) -> Done:
        """Compare an application's objects, separately for each cluster they're deployed to."""
        names = set[str]()
        for side in application.sides:
            names.update(item.cluster for item in (*side.objects, *side.variants))
        clusters = sorted(names) or [""]  # "" is the target's own cluster
        diffs = [await self._compare_cluster(application, cluster, secrets) for cluster in clusters]
        result = _merge_cluster_results([diff.results[0] for diff in diffs])

        diagnostics, notes = list(application.diagnostics), list[str]()
        for diff in diffs:
            diagnostics += diff.diagnostics
            notes += diff.notes
        if self.pairs.has_admission_policies and result.has_changes:
            diagnostics.append(_ADMISSION_POLICIES)
        if result.has_changes and not self.pairs.skipped_related_sources.keys().isdisjoint(
            clusters
        ):
            diagnostics.append(_SKIPPED_RELATED_SOURCES)
        is_followed = self.target.config.follow or not changes_a_deployer(result)
        results = [result]
        if any(
            diagnostic.hides_objects or diagnostic.is_assumption
            for diagnostic in application.diagnostics
        ):
            # The hash would not cover what is missing.
            results = [replace(result, content_hash="", plan_key_id="")]
        if is_unknown(application.diagnostics):
            results.append(await self._diff_unrendered_inputs(application, result, secrets))
        return Done(
            tuple(results),
            notes=tuple(dict.fromkeys(notes)),
            diagnostics=tuple(diagnostics),
            is_fully_shown=is_followed and all(diff.is_fully_shown for diff in diffs),
            is_input_complete=self._gives_rules_all_objects(application, diffs),
        )

    def _gives_rules_all_objects(
        self, application: ApplicationObjects, diffs: Sequence[Done]
    ) -> bool:
        """Return whether the input of rules has every object that the application deploys."""
        if any(diff.results[0].has_changes is None for diff in diffs):
            return False
        reasons = {
            diagnostic.reason
            for diagnostic in application.diagnostics
            if is_unknown([diagnostic])
            or diagnostic.reason in (Reason.PLACEHOLDER, Reason.ASSUMED_SOURCE)
        }
        if not reasons:
            return True
        # There is one exception: the base has ambiguous YAML, and the change repairs it. The new
        # objects can't be compared then, but rules still get them.
        is_only_malformed_yaml = reasons in (
            {Reason.MALFORMED_YAML},
            {Reason.MALFORMED_YAML, Reason.ONE_SIDE},
        )
        if not is_only_malformed_yaml or self.left_out.current:
            return False
        return not any(
            pair.after.problems for pair in application.pairs if pair.after and pair.is_affected
        )

    async def _compare_cluster(
        self, application: ApplicationObjects, cluster: str, secrets: frozenset[str]
    ) -> Done:
        pairs, target = self.pairs, self.target
        before = after = None
        if pairs.has_current:
            before = self._select_objects(application, cluster, is_proposed=False)
        if pairs.has_proposed:
            after = self._select_objects(application, cluster, is_proposed=True)
        diff_config = DiffConfig(
            target.context.compare,
            secrets,
            target.subject,
            has_findings=False,
            outside_git=target.outside_git,
            without_context=self._failed_input_titles,
            unrendered_inputs=self._unrendered_input_titles & application.titles,
            unknown_current_hint=target.unknown_current_hint,
        )
        diff = await compare_target(self.tools, before, after, diff_config, target.context)
        result = diff.results[0]
        self._clusters.add(cluster, application, result, before, after)
        if target.links_files and after:
            result = _attach_source_files(result, application.sides[-1].objects, cluster)
        old, new = _list_own_releases(application, before), _list_own_releases(application, after)
        updates = assess_chart_updates(
            old, new, result.resources, lacks_values=target.context.lacks_values
        )
        notes = diff.notes
        if updates.has_unused_values and result.has_changes is False:
            notes = (*notes, "the Helm values change, but no object does")
        return Done(
            (_tag_cluster(result, self._make_mask(secrets)(cluster)),),
            notes=notes,
            diagnostics=(*diff.diagnostics, *updates.diagnostics),
            is_fully_shown=updates.is_fully_shown,
        )

    def _select_objects(
        self, application: ApplicationObjects, cluster: str, *, is_proposed: bool
    ) -> Manifests:
        """Return one side of an application's objects in a cluster, as far as they can be compared.

        The result's `related` has objects that aren't compared, but whose secrets must be masked.
        """
        side, other_side = application.sides[0], application.sides[-1]
        left_out: Collection[RenderedObject] = self.left_out.current
        if is_proposed:
            side, other_side, left_out = other_side, side, self.left_out.proposed

        def is_compared(item: RenderedObject) -> bool:
            return item.cluster == cluster and item not in left_out

        objects = list(filter(is_compared, side.objects))
        overwritten = find_overwritten_objects(objects, other_side.objects)
        overwritten_keys = {(item.key, item.deployers) for item in overwritten}

        def is_shown(item: RenderedObject) -> bool:
            return is_compared(item) and (item.key, item.deployers) not in overwritten_keys

        text = _join_unique(filter(is_shown, objects))
        second_render = _join_unique(filter(is_shown, side.second_render))
        all_objects = (*side.objects, *side.second_render)
        variants = (*(item for item in all_objects if item in left_out), *side.variants)
        related = (*filterfalse(is_compared, side.objects), *overwritten, *side.related)
        has_several_sources = len(self.pairs.pairs) != 1
        is_only_an_application = has_several_sources and bool(
            cluster or application.name or _has_others(application)
        )
        return Manifests(
            text,
            # Reuse the same string if both are equal, so that pickle serializes it only once.
            text if second_render == text else second_render,
            name=self.target.name,
            values=side.values,
            is_partial=is_only_an_application
            or any(diagnostic.hides_objects for diagnostic in application.diagnostics),
            related=join_documents(related),
            parsed={join_documents([item]): item.value for item in (*all_objects, *side.related)},
            releases=tuple(list_releases(side, objects, cluster)),
            deleted_scopes=self.cascade.deleted_scopes.get(cluster, ()) if is_proposed else (),
            variants=_join_unique(item for item in variants if item.cluster == cluster),
        )

    async def _diff_unrendered_inputs(
        self, application: ApplicationObjects, result: KindResult, secrets: frozenset[str]
    ) -> KindResult:
        """Return the result `unrendered`, with the changed inputs of sources with render problems.

        The spec of a Flux or Argo CD object isn't among them, because it's compared as an object.
        """
        subjects = {
            diagnostic.subject for diagnostic in application.diagnostics if is_unknown([diagnostic])
        }
        pairs = [pair for pair in application.pairs if pair.source.title in subjects]
        secrets = secrets.union(result.unmasked.secrets if result.unmasked else ())
        inputs = self._make_changed_inputs(pairs, secrets)
        if not (inputs.roots and (inputs.files or inputs.settings)):
            return _NOTHING_UNRENDERED
        return await self.tools.isolation.run(diff_inputs, inputs)

    def _make_changed_inputs(
        self, pairs: Sequence[SourcePair], secrets: frozenset[str]
    ) -> ChangedInputs:
        changes, files, settings = self.target.changes, set[str](), {}
        for pair in pairs:
            unreadable = {
                problem.file
                for problem in pair.problems
                if problem.lacks_objects or problem.has_placeholder
            }
            if "" in unreadable:
                # A render problem doesn't name its file, so any file may be behind it.
                files |= pair.changed_files
            else:  # the other files are shown as objects
                files |= pair.changed_files & unreadable
            sides = [side.source.settings if side else {} for side in (pair.before, pair.after)]
            if unreadable and sides[0] != sides[1]:
                settings[pair.source.title or "the agent's config"] = sides
        renders = self.pairs.renders
        return ChangedInputs(
            roots=(changes.base, changes.head) if changes else (),
            files=files if changes else (),
            settings=settings,
            names=get_name_patterns(self.target.context.compare),
            secrets=secrets,
            values=[values for render in renders for values in render.values],
            related=_join_unique(item for item in list_objects(renders) if item.kind == "Secret"),
            generates_secrets=any(pair.generates_secrets for pair in pairs),
        )

    def _add_sources(
        self, diff: Done, application: ApplicationObjects, secrets: frozenset[str]
    ) -> Done:
        """Add what an application's sources read and fetch, and mask its diagnostics."""
        mask = self._make_mask(secrets | self.target.credentials)
        files, remotes = set[str](), []
        for pair in application.pairs:
            files |= pair.changed_files
            if pair.after and pair.is_affected:
                old_remotes = pair.before.remotes if pair.before else frozenset()
                changes = list_remote_changes(old_remotes, pair.after.remotes)
                for change in changes:
                    before = change.before and mask(change.before)
                    remotes.append(replace(change, before=before, after=mask(change.after)))
        diagnostics = []
        for diagnostic in diff.diagnostics:
            # The report's row already names the application. Without that name in the
            # diagnostics, the report can merge those of several applications.
            subject = (
                ""
                if application.name and _is_about_application(diagnostic, application)
                else mask(diagnostic.subject)
            )
            diagnostics.append(
                replace(
                    diagnostic,
                    detail=mask(diagnostic.detail),
                    subject=subject,
                    suggestion=mask(diagnostic.suggestion),
                )
            )
        return replace(
            diff,
            diagnostics=tuple(diagnostics),
            remotes=tuple(remotes),
            changed_files=tuple(sorted(files)) if self.pairs.tracks_files else None,
            uses=tuple(
                list_uses(self.pairs, self.target.config, application, mask, self.target.changes)
            ),
            lacks_only_deployers=not diff.failure
            and lacks_only_deployers(application, diff.diagnostics),
        )


def _has_others(application: ApplicationObjects) -> bool:
    """Return whether other applications or releases have objects that belong to the same target."""
    has_releases = any(
        pair.source.deployer and not pair.source.has_manifest for pair in application.pairs
    )
    return has_releases or any(side.related for side in application.sides)


def _is_about_application(diagnostic: Diagnostic, application: ApplicationObjects) -> bool:
    if diagnostic.reason in (Reason.NEW_ERROR, Reason.ONE_SIDE, Reason.NOT_COMPARABLE):
        return False
    return any(pair.source.title == diagnostic.subject for pair in application.pairs)


def _list_own_releases(
    application: ApplicationObjects, side: Manifests | None
) -> list[ReleaseObjects]:
    """Return the releases of the application's own sources, without those of its parents."""
    if side is None:
        return []
    titles = {pair.source.title for pair in application.pairs}
    return [release for release in side.releases if release.deployer in titles]


def _list_unique(objects: Iterable[RenderedObject]) -> list[KubeObject]:
    return list({item.text: item.value for item in objects}.values())


def _join_unique(objects: Iterable[RenderedObject]) -> str:
    return join_documents({item.text: item for item in objects}.values())


def _attach_source_files(
    result: KindResult, objects: Iterable[RenderedObject], cluster: str
) -> KindResult:
    files = {
        item.title: posixpath.normpath(item.file)
        for item in objects
        if item.cluster == cluster and item.file
    }
    changes = (replace(change, file=files.get(change.title, "")) for change in result.resources)
    return replace(result, resources=tuple(changes))


def _tag_cluster(result: KindResult, cluster: str) -> KindResult:
    notes = (f"cluster {cluster}",) if cluster else ()
    changes = (replace(change, notes=(*change.notes, *notes)) for change in result.resources)
    return replace(result, resources=tuple(changes))


def _merge_cluster_results(results: Sequence[KindResult]) -> KindResult:
    """Return one result for all clusters, so that rules see every change in the same place."""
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
        unmasked=_merge_real_values(result.unmasked for result in results if result.unmasked),
    )


def _merge_real_values(applications: Iterable[Unmasked]) -> Unmasked:
    current, proposed = list[KubeObject](), list[KubeObject]()
    changes, secrets, variants = list[ChangeValues](), set[str](), list[ObjectVariant]()
    for application in applications:
        current += application.current
        proposed += application.proposed
        changes += application.changes
        secrets |= application.secrets
        variants += application.variants
    return Unmasked(current, proposed, tuple(changes), frozenset(secrets), tuple(variants))
