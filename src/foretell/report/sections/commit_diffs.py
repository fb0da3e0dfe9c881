"""Decide how a commit's report titles its diffs, and which it omits or collapses.

A chart upgrade repeats its version in many places. The report shortens two of them:

- Objects in which only labels such as `helm.sh/chart` change are counted, and get no diff.
- The diff of a deployer is collapsed if it only sets a version, and the objects that it deploys
  show the effect.
"""

from collections import Counter
from collections.abc import Iterator, Sequence

from foretell.model.change import DEPLOYER_KINDS, Effect, ResourceChange
from foretell.model.impact import is_metadata
from foretell.model.result import UNRENDERED
from foretell.model.versions import NewVersions
from foretell.report.changes.destinations import Destinations, Scopes
from foretell.report.changes.sentences import name_object
from foretell.report.changes.updates import changes_only_versions
from foretell.report.diffs.diff_groups import DiffGroup


def changes_only_version_labels(change: ResourceChange, versions: NewVersions) -> bool:
    """Return whether only labels and annotations change, and only to repeat a new version."""
    # Always show the deployer, which sets the version, and everything that Terraform prints.
    if change.kind in DEPLOYER_KINDS or change.plan_text:
        return False
    is_only_metadata = all(is_metadata(field.path) for field in change.fields)
    return is_only_metadata and changes_only_versions(change, versions)


def is_redundant_deployer_diff(group: DiffGroup, versions: NewVersions) -> bool:
    """Return whether the diff only sets versions in deployers, and other objects change too."""
    for shared in group.changes:
        is_deployer = shared.change.kind in DEPLOYER_KINDS
        if not (is_deployer and changes_only_versions(shared.change, versions)):
            return False
        if all(change.kind in DEPLOYER_KINDS for change in shared.targets[0].resources):
            return False  # no deployed object shows the new version
    return True


def title_diffs(
    groups: Sequence[DiffGroup], destinations: Destinations, everywhere: Scopes
) -> Iterator[str]:
    """Yield each diff's title. Add " on prod" unless it's unique and applies `everywhere`."""
    titles = [_format_title(group) for group in groups]
    title_counts = Counter(titles)
    for group, title in zip(groups, titles, strict=True):
        change = group.changes[0].change
        targets = [
            rollup
            for shared in group.changes
            if shared.change.short_title == change.short_title
            for rollup in shared.targets
        ]
        is_partial = change.is_object and not everywhere <= destinations.list_scopes(targets)
        if is_partial or title_counts[title] > 1:
            title += destinations.locate_object(targets).replace("`", "")
        yield title


def _format_title(group: DiffGroup) -> str:
    """Return a title such as "Deployment web (new)" or "values.yaml (changed input)"."""
    change = group.changes[0].change
    if not change.is_object:
        if group.is_helm_values:
            return f"Helm {group.title}"
        return f"{change.name} (changed input)" if change.result_kind == UNRENDERED else change.name

    name = name_object(change, with_namespace=group.needs_namespace)
    # A title isn't Markdown, so backticks are kept only to delimit a name with spaces.
    if " " not in change.name:
        name = name.replace("`", "")
    tags = ("new", *change.tags) if change.effect is Effect.CREATED else change.tags
    return f"{name} ({', '.join(tags)})" if tags else name
