"""Decide whether the diff shows every effect of a change to a Helm chart or its values.

An edited value may have no effect on the objects, or only on a field that is random anyway. So this
module compares digests of the templates and values with the changes of the objects.
"""

import re
from collections.abc import Iterator, Sequence

from foretell.frozen import Frozen
from foretell.kubernetes.deployers.changes import DeployerChange
from foretell.kubernetes.deployers.chart_versions import ChartVersion, ValuesFingerprint
from foretell.kubernetes.deployers.releases import ReleaseObjects
from foretell.kubernetes.objects.identity import format_title
from foretell.model.diagnostic import Diagnostic
from foretell.model.results.change import Action, ResourceChange
from foretell.prose import compose
from foretell.reasons import Reason
from foretell.text.versions import is_image_update, is_minor_update
from foretell.text.wording import join_names

_DIGEST = re.compile(r"(?:sha256:)?[0-9a-f]{64}")


class ChartUpdates(Frozen):
    """The assessment of one or more charts.

    Attributes:
        is_fully_shown: The templates stay the same, and the values get at most minor version
            updates, which appear in the diff. planning/risk.py requires this for a routine change.
        diagnostics: Reasons why a change that shows in no object may still have an effect, or
            why the deployed objects may differ from the diff.
        has_unused_values: Values change, but no object does, and no diagnostic explains it.
    """

    is_fully_shown: bool
    diagnostics: tuple[Diagnostic, ...] = ()
    has_unused_values: bool = False


def assess_chart_updates(
    base_releases: Sequence[ReleaseObjects],
    head_releases: Sequence[ReleaseObjects],
    changes: Sequence[ResourceChange],
    *,
    is_guessed: bool,
) -> ChartUpdates:
    """Check the charts and values of the releases against the `changes` of their objects.

    Args:
        is_guessed: Auto-detection has chosen the releases' names, so CI may pass others.
    """
    old_releases = {release.deployer: release for release in base_releases}
    updates = []
    caveats: list[Diagnostic] = []
    has_unassessed_changes = False
    for head in head_releases:
        base = old_releases.get(head.deployer, head)  # a new release has no update to assess
        has_earlier_edits = DeployerChange(base, head).releases_earlier_edits
        if has_earlier_edits or len(base.charts) != len(head.charts):
            has_unassessed_changes = True

        title = format_title(head.deployer)
        release_changes = [
            change
            for change in changes
            if change.deployer == title and change.action is not Action.NO_OP
        ]
        for old, new in zip(base.charts, head.charts, strict=False):
            updates.append(_assess_chart(old, new, head, release_changes))
            if release_changes:
                caveats += _diagnose_overridden_values(old, new)
            caveats += _note_assumed_version(old, new, release_changes)
            if is_guessed:
                caveats += _note_assumed_names(new, release_changes)

    diagnostics = [diagnostic for update in updates for diagnostic in update.diagnostics]
    are_all_shown = all(update.is_fully_shown for update in updates)
    return ChartUpdates(
        is_fully_shown=are_all_shown and not has_unassessed_changes,
        diagnostics=(*diagnostics, *caveats),
        has_unused_values=any(update.has_unused_values for update in updates),
    )


def _assess_chart(
    old: ChartVersion,
    new: ChartVersion,
    release: ReleaseObjects,
    changes: Sequence[ResourceChange],
) -> ChartUpdates:
    """Assess one chart, given the changes of all objects of its release."""
    # The checks below need all of the release's changes, but some are in another application.
    if release.has_other_changes:
        return ChartUpdates(is_fully_shown=_has_only_minor_updates(old, new))

    if not changes and _changes_values(old, new):
        if new.is_random and old.merged_digest != new.merged_digest:
            diagnostic = _diagnose_random_fields(new, release)
            return ChartUpdates(is_fully_shown=False, diagnostics=(diagnostic,))
        is_edited = (old.values, old.defaults_digest) != (new.values, new.defaults_digest)
        return ChartUpdates(is_fully_shown=False, has_unused_values=is_edited)

    is_minor = _has_only_minor_updates(old, new)
    return ChartUpdates(is_fully_shown=is_minor and _shows_new_versions(old, new, changes))


def _diagnose_overridden_values(old: ChartVersion, new: ChartVersion) -> Iterator[Diagnostic]:
    """Report the edited values that CI sets in both revisions."""
    keys = [
        key
        for key, value in new.overridden_values.items()
        if old.overridden_values.get(key, value) != value
    ]
    if keys:
        pronoun = "it" if len(keys) == 1 else "them"
        detail = (
            f"a helm command in your CI sets {join_names(keys)}, so changing {pronoun} in git may "
            "have no effect"
        )
        yield Diagnostic(Reason.OVERRIDDEN_VALUE, detail)


def _note_assumed_names(
    chart: ChartVersion, changes: Sequence[ResourceChange]
) -> Iterator[Diagnostic]:
    """Report each assumed name that is in the title or the diff of a changed object."""
    for label, name in chart.assumed_names.items():
        if any(name in change.title or name in change.diff for change in changes):
            detail = f"the plan assumes the {label} `{name}`, but your CI may pass another"
            yield Diagnostic(Reason.NOTE, detail, is_preexisting=True)


def _note_assumed_version(
    old: ChartVersion, new: ChartVersion, changes: Sequence[ResourceChange]
) -> Iterator[Diagnostic]:
    """Explain the stand-in in a chart's version, if a changed object shows it."""
    stand_ins = {(chart.assumed_version or "").partition("+")[2] for chart in (old, new)}
    for version in filter(None, (new.assumed_version, old.assumed_version)):
        # Templates replace the `+`, which is invalid in a label or a name.
        pattern = re.compile(".".join(map(re.escape, version.split("+"))))
        if any(pattern.search(change.title) or pattern.search(change.diff) for change in changes):
            detail = (
                "Flux adds a commit, a digest or a generation to the chart's version. The plan "
                f"shows `{version.partition('+')[2]}` in its place"
            )
            yield Diagnostic(Reason.NOTE, detail, is_preexisting=len(stand_ins) == 1)
            return


def _diagnose_random_fields(chart: ChartVersion, release: ReleaseObjects) -> Diagnostic:
    detail = compose(
        t"the values of the chart {chart.name} change, but no effect on its objects is visible"
    ) + compose(t". A changed value may be part of a field that differs on each render")
    return Diagnostic.of(Reason.UNSEEN_CHANGE, detail, release.deployer)


def _changes_values(old: ChartVersion, new: ChartVersion) -> bool:
    return (old.values, old.defaults) != (new.values, new.defaults)


def _has_only_minor_updates(old: ChartVersion, new: ChartVersion) -> bool:
    """Return whether the chart and its values are the same, except for minor version updates."""
    if old.templates_digest != new.templates_digest:
        return False
    if old.version != new.version and not is_minor_update(old.version, new.version):
        return False

    for old_values, new_values in ((old.values, new.values), (old.defaults, new.defaults)):
        if old_values.digest != new_values.digest:  # the digest omits versions
            return False
        for old_version, new_version in _pair_changed_versions(old_values, new_values):
            if not _is_minor_value_update(old_version, new_version):
                return False
    return True


def _shows_new_versions(
    old: ChartVersion, new: ChartVersion, changes: Sequence[ResourceChange]
) -> bool:
    """Return whether each version that the author changed in the values appears in a diff."""
    pairs = _pair_changed_versions(old.values, new.values)
    # Defaults that come with a new version of the chart don't count as the author's edits.
    if old.version == new.version:
        pairs += _pair_changed_versions(old.defaults, new.defaults)

    diff = "".join(change.diff or change.title for change in changes)
    return all(_contains_version(diff, new_version) for _, new_version in pairs)


def _contains_version(text: str, version_or_image: str) -> bool:
    """Search for a version or an image's tag, but not inside a longer version.

    >>> _contains_version("tag: 1.2", "web:v1.2"), _contains_version("tag: 1.2.3", "1.2")
    (True, False)
    """
    version = version_or_image.rpartition(":")[2].removeprefix("v")
    return bool(re.search(rf"(?<![\d.]){re.escape(version)}(?!\.?\d)", text))


def _pair_changed_versions(old: ValuesFingerprint, new: ValuesFingerprint) -> list[tuple[str, str]]:
    return [
        (old_version, new_version)
        for old_version, new_version in zip(old.versions, new.versions, strict=False)
        if old_version != new_version
    ]


def _is_minor_value_update(old: str, new: str) -> bool:
    """Return whether an image, tag or version gets a minor update. A new digest counts as one."""
    if _DIGEST.fullmatch(old) and _DIGEST.fullmatch(new):
        return True
    # A dummy name lets a tag such as `1.2.3@sha256:...` be parsed as an image.
    is_tag_update = is_image_update(f"image:{old}", f"image:{new}")
    return is_tag_update or is_image_update(old, new) or is_minor_update(old, new)
