"""Choose the deployed and the proposed revision that a report shows for an Application."""

from collections.abc import Sequence

from foretell.kubernetes.argocd.repository import is_pinned
from foretell.kubernetes.argocd.server.target import ApplicationTarget
from foretell.kubernetes.argocd.spec import ApplicationSource
from foretell.model.baseline import Baseline, ComparedRevisions
from foretell.model.plan import CommitRef
from foretell.model.revision import is_commit_id, is_same_commit


def find_compared_revisions(
    target: ApplicationTarget, *, current_commit: str, proposed_commit: str
) -> ComparedRevisions:
    """Return the revisions of the live and the desired Application.

    The arguments are the commits that Argo CD reported with the two renders. As in the result,
    an unknown commit is empty. Argo CD 3.5.13 reports none.
    """
    sources = target.desired.pinned_sources
    index = _find_changed_source(sources, target.context.head)
    if len(sources) > 1:
        # A response has one field for the commit, so it may be that of another source.
        current_commit = proposed_commit = ""

    if not proposed_commit and is_commit_id(sources[index].revision):
        proposed_commit = sources[index].revision
    if target.live_app is None:
        return ComparedRevisions(Baseline.LIVE, proposed_commit=proposed_commit)

    live_index = min(index, len(target.live_sources) - 1)  # the change may add sources
    target_revision = target.live_sources[live_index].revision
    synced_revisions = target.live_app.synced_revisions
    deployed_revision = synced_revisions[live_index] if synced_revisions else target_revision
    if is_commit_id(deployed_revision):
        current_commit = deployed_revision

    # A tag such as `v1.4.0` identifies the deployed version. For a branch, prefer the commit.
    version = target_revision if is_pinned(target_revision) else current_commit or deployed_revision
    return ComparedRevisions(Baseline.DEPLOYED, version, current_commit, proposed_commit)


def _find_changed_source(sources: Sequence[ApplicationSource], head: CommitRef | None) -> int:
    """Return the index of the last source that is at the pull request's head, or else 0."""
    if head is None:
        return 0
    indexes = [
        index for index, source in enumerate(sources) if is_same_commit(source.revision, head.sha)
    ]
    return max(indexes, default=0)
