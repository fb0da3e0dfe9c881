"""Word the notes about deployers that don't track the planned revision.

If a deployer tracks the branch `prod`, or a GitRepository that no file defines, then merging into
`main` may deploy nothing. Foretell renders it as if it tracked the pull request, and adds one of
these notes.

Each function needs at least one deployer.
"""

from collections.abc import Sequence

from foretell.model.diagnostic import Diagnostic
from foretell.model.inputs.revision import is_pinned
from foretell.model.results.round_facts import SourceUse
from foretell.prose import compose
from foretell.reasons import Reason
from foretell.text.wording import join_names


def diagnose_sources(deployers: Sequence[SourceUse]) -> Diagnostic:
    """Return the note that states which repository or revision was assumed."""
    if names := sorted({f"`{use.missing_source}`" for use in deployers if use.missing_source}):
        text = compose(
            t"the plan assumes that the GitRepository {join_names(names)} is this repository"
        ).advise(t"To confirm that, add it to `discovery.repoAliases`, as `GitRepository/NAME`")
        return Diagnostic.of(Reason.ASSUMED_SOURCE, text)

    revisions = _name_revisions(deployers)
    # If no deployer reads a changed file, "gets this change" would be wrong.
    # An entry without a deployer's name records only a revision, so its files are unknown.
    if all(use.deployer and not use.files for use in deployers):
        detail = (
            "the plan uses the files of this revision, but the application deploys those of "
            f"{revisions}"
        )
        return Diagnostic(
            Reason.ASSUMED_SOURCE, detail, condition=f"if {revisions} has the same files"
        )

    condition = "once its pin moves" if _are_pinned(deployers) else f"once it reaches {revisions}"
    detail = f"the application {describe_revisions(deployers)}"
    return Diagnostic(Reason.ASSUMED_SOURCE, detail, condition=condition)


def describe_revisions(deployers: Sequence[SourceUse]) -> str:
    """Return when the change gets deployed, as a sentence without its subject."""
    names = _name_revisions(deployers)
    if _are_pinned(deployers):
        return f"is pinned to {names}, so it gets this change only with a revision that includes it"
    return f"gets this change only once it reaches {names}"


def _name_revisions(deployers: Sequence[SourceUse]) -> str:
    revisions = {use.revision.removeprefix("refs/heads/") for use in deployers}
    # A backtick would end the code span, and the rest could pass for Foretell's words.
    names = (name.removeprefix("refs/tags/").replace("`", "'") for name in sorted(revisions))
    return join_names([f"`{name}`" for name in names])


def _are_pinned(deployers: Sequence[SourceUse]) -> bool:
    return all(is_pinned(use.revision.removeprefix("refs/heads/")) for use in deployers)
