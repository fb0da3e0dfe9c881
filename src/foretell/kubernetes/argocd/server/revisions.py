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

    desired_revision = sources[index].revision
    new_commit = proposed_commit or (desired_revision if is_commit_id(desired_revision) else "")
    if target.live_app is None:
        return ComparedRevisions(Baseline.LIVE, proposed_commit=new_commit)

    # For example, the live source tracks `main`, and Argo CD has deployed its commit `4a6bd27`.
    live_index = min(index, len(target.live_sources) - 1)  # the change may add sources
    tracked = target.live_sources[live_index].revision
    synced_revisions = target.live_app.synced_revisions
    deployed = synced_revisions[live_index] if synced_revisions else tracked
    old_commit = deployed if is_commit_id(deployed) else current_commit

    # A tag such as `v1.4.0` identifies the deployed version. For a branch, prefer the commit.
    version = tracked if is_pinned(tracked) else old_commit or deployed
    return ComparedRevisions(Baseline.DEPLOYED, version, old_commit, new_commit)


def _find_changed_source(sources: Sequence[ApplicationSource], head: CommitRef | None) -> int:
    """Return the index of the last source that is at the pull request's head, or else 0."""
    if head is None:
        return 0
    indexes = [
        index for index, source in enumerate(sources) if is_same_commit(source.revision, head.sha)
    ]
    return max(indexes, default=0)
