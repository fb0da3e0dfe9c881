"""Compare the base and the head of a target, with a separate outcome for each application.

A target here is often a whole cluster, and an *application* is one of its Argo CD Applications or
Flux Kustomizations. If a pull request edits `apps/web`, then `web` gets a diff, and the others are
marked as unaffected without being compared. Objects outside of any application, such as all those
of a plain Helm chart, form the group `NO_APPLICATION`.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected
from foretell.kubernetes.agent.base import UNAFFECTED
from foretell.kubernetes.diff.deleted_scopes import find_scope
from foretell.kubernetes.gitops.cascade import Cascade
from foretell.kubernetes.gitops.compare.application_names import choose_application_names
from foretell.kubernetes.gitops.compare.applications import (
    NO_APPLICATION,
    ApplicationObjects,
    group_by_application,
)
from foretell.kubernetes.gitops.compare.cluster_diff import (
    ClusterComparer,
    ClusterDiff,
    list_clusters,
)
from foretell.kubernetes.gitops.compare.failed_sources import UNKNOWN_RESULT, FailedSources
from foretell.kubernetes.gitops.compare.findings import add_findings
from foretell.kubernetes.gitops.compare.outcome import combine_cluster_diffs
from foretell.kubernetes.gitops.compare.shared_secrets import (
    find_shared_secrets,
    guess_transformed_secrets,
)
from foretell.kubernetes.gitops.compare.target import ComparedTarget, Mask
from foretell.kubernetes.gitops.compare.uses import (
    is_unknown_only_by_unfollowed_deployers,
    list_idle_uses,
    list_uses,
)
from foretell.kubernetes.gitops.incomparable import LeftOut
from foretell.kubernetes.gitops.pairs import SourcePairs
from foretell.model.diagnostic import Diagnostic
from foretell.model.evidence import RemoteChange, list_remote_changes
from foretell.model.result import Done
from foretell.reasons import Reason
from foretell.secrets.names import get_name_patterns
from foretell.system.target_secrets import list_target_secrets

_REASONS_THAT_KEEP_SUBJECT = (Reason.NEW_ERROR, Reason.ONE_SIDE, Reason.NOT_COMPARABLE)
"""Their messages are built around the subject, as in "it is unknown whether X changes"."""


@dataclass(frozen=True)
class ApplicationComparer:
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
        common_secrets = target.placeholders | await failed_sources.guess_secrets()
        names = get_name_patterns(target.context.compare)
        common_secrets |= await guess_transformed_secrets(pairs, names, self.tools.isolation)

        comparer = ClusterComparer(
            self.tools,
            target,
            pairs,
            cascade=self.cascade,
            left_out=self.left_out,
            failed_sources=failed_sources,
        )
        outcomes = {application.name: UNAFFECTED for application in applications}
        all_diffs: list[ClusterDiff] = []
        for application in affected:
            secrets = common_secrets.union(shared_secrets.get(application.name, ()))
            outcome, diffs = await _compare_application(
                comparer, application, secrets, is_only_one=len(applications) == 1
            )
            all_diffs += diffs
            outcomes[application.name] = self._add_masked_evidence(outcome, application, secrets)

        outcomes = await add_findings(
            outcomes, all_diffs, unaffected=unaffected, target=target, pairs=pairs, tools=self.tools
        )

        # The target is either the one application that a request selects, or the objects outside of
        # any application. Only the former is also listed in `applications`.
        target_outcome = outcomes[target.context.application or NO_APPLICATION]
        outcomes.pop(NO_APPLICATION, None)
        uses = (*target_outcome.uses, *list_idle_uses(target, pairs))
        return replace(target_outcome, applications=outcomes, uses=uses)

    def _list_applications(self) -> list[ApplicationObjects]:
        # A request can select an application without its cluster, whose own diff is then omitted.
        omits_cluster = bool(self.target.context.application)
        names = choose_application_names(self.target, self.pairs, self.left_out)
        applications = group_by_application(
            self.pairs, self.cascade, self.diagnostics, names, inherit_diagnostics=omits_cluster
        )
        if omits_cluster:
            del applications[NO_APPLICATION]
        return list(applications.values())

    def _may_change(self, application: ApplicationObjects) -> bool:
        """Return False only if it's proven that the application can't change."""
        if self.target.context.plans_all or not self.pairs.tracks_files:
            return True
        if not application.is_unaffected:
            return True

        # Even an unchanged object is deleted if another application deletes its Namespace or CRD.
        deleted = self.cascade.deleted_scopes
        if not deleted:
            return False
        return any(
            find_scope(deleted.get(obj.cluster, ()), obj.identity)
            for obj in application.latest.objects
        )

    def _add_masked_evidence(
        self, outcome: Done, application: ApplicationObjects, secrets: frozenset[str]
    ) -> Done:
        """Add the files and remote versions that an application uses, and mask its diagnostics."""
        mask = self.target.make_mask(secrets | list_target_secrets())
        files = {file for pair in application.pairs for file in pair.changed_files}
        return replace(
            outcome,
            remotes=tuple(_list_masked_remote_changes(application, mask)),
            diagnostics=tuple(_mask_diagnostics(outcome.diagnostics, application, mask)),
            changed_files=tuple(sorted(files)) if self.pairs.tracks_files else None,
            uses=tuple(list_uses(self.target, self.pairs, application, mask)),
            lacks_only_deployers=is_unknown_only_by_unfollowed_deployers(application, outcome),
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
            return await combine_cluster_diffs(comparer, application, diffs, secrets), diffs
    except AgentRejected as error:
        if is_only_one:
            raise
        # One invalid application must not hide the diffs of the others.
        return Done((UNKNOWN_RESULT,), failure=error.message), diffs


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
    """Mask the texts, and drop each subject that is one of the application's own sources.

    The report already names the application. Without a subject such as `Application/argocd/web`, it
    can merge the equal diagnostics of several applications.
    """
    source_titles = {pair.source.title for pair in application.pairs}
    for diagnostic in diagnostics:
        drops_subject = (
            application.name != NO_APPLICATION
            and diagnostic.subject in source_titles
            and diagnostic.reason not in _REASONS_THAT_KEEP_SUBJECT
        )
        yield replace(
            diagnostic,
            subject="" if drops_subject else mask(diagnostic.subject),
            detail=mask(diagnostic.detail),
            suggestion=mask(diagnostic.suggestion),
        )
