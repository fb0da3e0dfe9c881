"""Word the notes about deployers that don't track the planned revision.

If a deployer tracks the branch `prod`, or a GitRepository that no file defines, then merging into
`main` may deploy nothing. Foretell renders it as if it tracked the pull request (ADR 41), and adds
one of these notes.

Each function needs at least one deployer.
"""

from collections.abc import Sequence

from foretell.model.evidence import SourceUse
from foretell.model.revision import is_pinned
from foretell.text.wording import join_names


def describe_sources(deployers: Sequence[SourceUse]) -> str:
    """Return the note that states which repository or revision was assumed."""
    if names := sorted({f"`{use.missing_source}`" for use in deployers if use.missing_source}):
        return (
            f"the plan assumes that the GitRepository {join_names(names)} is this repository. To "
            "confirm that, add it to `discovery.repoAliases`, as `GitRepository/NAME`"
        )

    # If no deployer reads a changed file, "gets this change" would be wrong.
    # An entry without a deployer's name records only a revision, so its files are unknown.
    reads_no_changed_file = all(use.deployer and not use.files for use in deployers)
    if reads_no_changed_file:
        revisions = join_names(sorted({f"`{use.revision}`" for use in deployers}))
        return (
            "the plan uses the files of this revision, but the application deploys those of "
            f"{revisions}. If you merge into that branch, set `discovery.branch`"
        )
    return f"the application {describe_revisions(deployers)}"


def describe_revisions(deployers: Sequence[SourceUse]) -> str:
    """Return when the change gets deployed, as a sentence without its subject."""
    revisions = sorted({use.revision.removeprefix("refs/heads/") for use in deployers})
    names = join_names([f"`{revision.removeprefix('refs/tags/')}`" for revision in revisions])
    if all(map(is_pinned, revisions)):
        return f"is pinned to {names}, so it gets this change only with a revision that includes it"
    return (
        f"gets this change only once it reaches {names}. If you merge into that branch, set "
        "`discovery.branch`"
    )
