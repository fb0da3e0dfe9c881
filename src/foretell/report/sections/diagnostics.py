"""The wording for diagnostics.

Each reason that makes a result unknown needs an entry in `_EXPLANATIONS`.
docs/reference/unknown.md describes the reasons in detail.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from foretell.model.diagnostic import Diagnostic
from foretell.model.rollup import TargetRollup, list_open_diagnostics
from foretell.reasons import Reason
from foretell.report.changes.sentences import reword_titles


class Explanation(NamedTuple):
    """The wording for one reason.

    Attributes:
        cause: Completes the headline "Can't tell what changes in web: ...".
        advice: The action to take, which follows the diagnostic's detail in an alert. It's empty
            if the details have their own advice, or if none fits all of them. For example, nobody
            needs to fix an error in a file that the change deletes.
    """

    cause: str
    advice: str


_REVIEW = "Review this part of the change yourself"
_EXPLANATIONS: Mapping[Reason, Explanation] = {
    Reason.NOT_FETCHED: Explanation(
        "a chart or file can't be downloaded", "Check the URL and the credentials, and plan again"
    ),
    Reason.NOT_ALLOWED: Explanation("a source isn't allowed", ""),
    Reason.OTHER_REVISION: Explanation(
        "another branch or tag is deployed", "If you merge into that branch, set `branch`"
    ),
    Reason.MISSING_SOURCE: Explanation("a source isn't in git", _REVIEW),
    Reason.UNSUPPORTED: Explanation("it uses a feature that Foretell doesn't support", _REVIEW),
    Reason.UNKNOWN_FIELD: Explanation("a field is unknown", "Check the field's spelling"),
    Reason.MALFORMED_YAML: Explanation("its YAML is ambiguous", ""),
    Reason.ENCRYPTED: Explanation("an input is encrypted", "Decrypt it locally, and compare it"),
    Reason.PLUGIN: Explanation("it needs a plug-in", _REVIEW),
    Reason.UNKNOWN_CLUSTERS: Explanation(
        "the clusters of Argo CD aren't in git", "List them under `clusters` in the inventory"
    ),
    Reason.CLUSTER_DATA: Explanation("it depends on the cluster", _REVIEW),
    Reason.MISSING_SETTING: Explanation("a setting or credential is missing", ""),
    Reason.HIDDEN_VALUE: Explanation(
        "the plan lacks a value", "Check the effect of the real value yourself"
    ),
    Reason.UNSEEN_CHANGE: Explanation("its inputs change, but no rendered object does", _REVIEW),
    Reason.UNSEEN_EDIT: Explanation("an edit doesn't show in the render", ""),
    Reason.NEW_USE: Explanation("it uses a value that the plan lacks", _REVIEW),
    Reason.RANDOM: Explanation("it renders random values", "Pass a fixed value to the template"),
    Reason.NOT_COMPARABLE: Explanation("an object can't be compared", _REVIEW),
    Reason.HIDDEN_SECRET: Explanation("Argo CD hides the values of a Secret", _REVIEW),
    Reason.SEVERAL_DEFINITIONS: Explanation("an object is defined twice", "Keep one definition"),
    Reason.ONE_SIDE: Explanation("only one of the two revisions can be rendered", _REVIEW),
    Reason.UNREADABLE_BASE: Explanation("its old version can't be read", _REVIEW),
    Reason.UNUSABLE_RECORD: Explanation("its deployed version can't be rendered", ""),
    Reason.TIMING: Explanation("it depends on the order of deployment", _REVIEW),
    Reason.OWN_ARTIFACT: Explanation("its artifact isn't built yet", "Review the changed files"),
    Reason.RESUMED: Explanation("it's resumed", "Check what was merged while it was suspended"),
    Reason.OUTDATED_DEPENDENCY: Explanation(
        "a chart's dependency is outdated", "Run `helm dependency update`, and commit the result"
    ),
    Reason.OTHER_STACK: Explanation("it depends on another stack", ""),
    Reason.INCOMPLETE_PLAN: Explanation("Terraform's plan is incomplete", _REVIEW),
    Reason.LIMIT: Explanation("it's too large", _REVIEW),
    Reason.OLD_ERROR: Explanation("Foretell already fails to render it before this change", ""),
    Reason.NEW_ERROR: Explanation("it fails to render", ""),
}


def name_common_cause(targets: Iterable[TargetRollup]) -> str | None:
    """Return why all these targets are unknown in a few words, or None if their reasons differ."""
    first, *others = (
        [diagnostic.reason for diagnostic in list_open_diagnostics(rollup)] for rollup in targets
    )
    for reason in first:
        if all(reason in reasons for reasons in others):
            return _EXPLANATIONS[reason].cause
    return None


def explain_diagnostic(diagnostic: Diagnostic) -> str:
    """Return the diagnostic's detail, followed by advice.

    >>> explain_diagnostic(Diagnostic(Reason.RANDOM, "a template uses the time"))
    'a template uses the time. Pass a fixed value to the template.'
    """
    detail = reword_titles(diagnostic.detail).rstrip(".")
    explanation = _EXPLANATIONS.get(diagnostic.reason)
    has_advice = ". " in detail  # a second sentence is taken to be more specific advice
    if has_advice or not (explanation and explanation.advice):
        return f"{detail}."
    return f"{detail}. {explanation.advice}."
