"""Decide how a commit's report titles its diffs, and which it omits or collapses.

A chart upgrade repeats its version in many places. The report shortens two of them:

- Objects in which only labels such as `helm.sh/chart` change are counted, and get no diff.
- The diff of a deployer is collapsed if it only sets a version, and the objects that it deploys
  show the effect.

A partly unknown result also has the diffs of its input files. One that only repeats the diff of an
object is omitted.
"""

from collections import Counter
from collections.abc import Container, Iterator, Sequence

from foretell.model.change import DEPLOYER_KINDS, Effect, ResourceChange
from foretell.model.impact import is_metadata
from foretell.model.result import UNRENDERED
from foretell.model.versions import NewVersions
from foretell.report.changes.change_groups import SharedChange
from foretell.report.changes.destinations import Destinations, Scopes
from foretell.report.changes.sentences import name_object
from foretell.report.changes.updates import changes_only_versions
from foretell.report.diffs.diff_groups import DiffGroup
from foretell.text.diff.hunks import Patch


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


def find_repeated_inputs(changes: Sequence[SharedChange]) -> set[SharedChange]:
    """Return the changed input files of which other diffs show every changed line."""
    inputs = [shared for shared in changes if shared.change.result_kind == UNRENDERED]
    if not inputs:
        return set()

    others = {
        shared: _count_changed_lines(shared.change)
        for shared in changes
        if shared.change.result_kind != UNRENDERED
    }
    input_names = {file.change.name for file in inputs}
    repeated = set()
    for file in inputs:
        shown = Counter[str]()
        for other, lines in others.items():
            if _comes_from(other, file, input_names):
                shown.update(lines)
        if shown and _count_changed_lines(file.change) <= shown:
            repeated.add(file)
    return repeated


def _comes_from(shared: SharedChange, file: SharedChange, input_names: Container[str]) -> bool:
    """Return whether a file causes a change. Equal lines alone could be a coincidence."""
    if shared.change.file in input_names:
        return shared.change.file == file.change.name

    # A patch or a values file changes the same fields on the same targets.
    paths = tuple(field.path for field in shared.change.fields)
    fields = file.change.fields
    has_same_fields = bool(fields) and all(field.path.endswith(paths) for field in fields)
    return has_same_fields and file.variants.keys() <= shared.variants.keys()


def _count_changed_lines(change: ResourceChange) -> Counter[str]:
    """Count the added and removed lines, without their indentation or any document separators."""
    lines = Patch.read(change.diff).list_changed_lines()
    return Counter(line[0] + line[1:].lstrip(" -") for line in lines if line[1:] != "---")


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
            return group.title
        return f"{change.name} (changed input)" if change.result_kind == UNRENDERED else change.name

    name = name_object(change, with_namespace=group.needs_namespace)
    # A title isn't Markdown, so backticks are kept only to delimit a name with spaces.
    if " " not in change.name:
        name = name.replace("`", "")
    tags = ("new", *change.tags) if change.effect is Effect.CREATED else change.tags
    return f"{name} ({', '.join(tags)})" if tags else name
