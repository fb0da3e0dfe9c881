"""Decide whether the changed objects show everything that changes in a release's chart or values.

A plan takes one branch of each template. The real deployment may take another, because it knows
the cluster or gets more values. So equal objects prove little if the templates or values differ.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from foretell.kubernetes.diff.chart_versions import ChartVersion, ValuesFingerprint
from foretell.kubernetes.diff.deployer_changes import DeployerChange
from foretell.kubernetes.diff.releases import ReleaseObjects
from foretell.model.change import Action, ResourceChange
from foretell.model.diagnostic import Diagnostic, make_suggestion
from foretell.reasons import Reason
from foretell.text.versions import is_image_update, is_minor_update
from foretell.text.wording import join_names

APIS_SUGGESTION = make_suggestion(apiVersions=["v1"])
KUBE_VERSION_SUGGESTION = make_suggestion(kubeVersion="1.34")
"""These are examples. The comment above each says how to get the cluster's own value."""
_DIGEST = re.compile(r"(?:sha256:)?[0-9a-f]{64}")


@dataclass(frozen=True, slots=True)
class ChartUpdates:
    """What the charts of some releases add to their diff.

    `is_fully_shown` means that their templates stay the same, and that their values change only in
    versions. Each of the `diagnostics` says why a change that shows in no object may still have an
    effect. `has_unused_values` means that values change without such a diagnostic, and no object
    does.
    """

    is_fully_shown: bool
    diagnostics: tuple[Diagnostic, ...] = ()
    has_unused_values: bool = False


def assess_chart_updates(
    current: Sequence[ReleaseObjects],
    proposed: Sequence[ReleaseObjects],
    changes: Sequence[ResourceChange],
    *,
    lacks_values: bool = False,
) -> ChartUpdates:
    """Compare the charts and values of each release that both sides have with its `changes`.

    If the target `lacks_values`, only the defaults of its own chart are known.
    """
    old_releases = {release.deployer: release for release in current}
    updates = []
    for release in proposed:
        old_release = old_releases.get(release.deployer, release)
        before = old_release.charts
        has_earlier_edits = DeployerChange(old_release, release).releases_earlier_edits
        if has_earlier_edits or len(before) != len(release.charts):
            updates.append(ChartUpdates(is_fully_shown=False))
        own_changes = [
            change
            for change in changes
            if change.deployer == release.deployer and change.action is not Action.NO_OP
        ]
        diff = "".join(change.diff or change.title for change in own_changes)
        for old, new in zip(before, release.charts, strict=False):
            if diagnostics := tuple(_diagnose_ci_values(old, new, own_changes)):
                updates.append(ChartUpdates(is_fully_shown=False, diagnostics=diagnostics))
            elif release.has_other_changes:
                # The diff lacks the objects that other applications show.
                updates.append(ChartUpdates(_changes_only_versions(old, new)))
            elif (
                lacks_values
                and not (diff or release.deployer)
                and old.code_digest != new.code_digest
            ):
                detail = (
                    f"the templates of the chart {new.name} change, and no object does. But the "
                    "plan knows only its default values, and yours may turn those templates on"
                )
                updates.append(ChartUpdates(False, (Diagnostic(Reason.UNSEEN_CHANGE, detail),)))
            else:
                updates.append(_assess_chart(old, new, diff, release.deployer))
    return ChartUpdates(
        is_fully_shown=all(update.is_fully_shown for update in updates),
        diagnostics=tuple(diagnostic for update in updates for diagnostic in update.diagnostics),
        has_unused_values=any(update.has_unused_values for update in updates),
    )


def _diagnose_ci_values(
    old: ChartVersion, new: ChartVersion, changes: Sequence[ResourceChange]
) -> Iterator[Diagnostic]:
    """Report each template whose change may only show with the values that CI sets."""
    old_dependencies = {item.template: item for item in old.ci_dependencies}
    new_dependencies = {item.template: item for item in new.ci_dependencies}
    has_unused_values = _changes_values(old, new) and not changes

    for template, dependency in sorted((old_dependencies | new_dependencies).items()):
        is_edited = old_dependencies.get(template) != new_dependencies.get(template)
        if is_edited and old.code_digest != new.code_digest:
            subject = f"the templates of the chart {new.name} change"
        elif has_unused_values and dependency.is_conditional:
            subject = f"the values of the chart {new.name} change"
        else:
            continue

        # A deleted object has no file, so it may come from this template.
        if not any(change.file.endswith(template) or not change.file for change in changes):
            detail = (
                f"{subject}, but {template} renders the same objects. It depends on "
                f"{join_names(dependency.keys)}, which your CI passes with `--set`. To plan with "
                "the real value, add it to `values` in the inventory"
            )
            yield Diagnostic(Reason.HIDDEN_VALUE, detail)


def _assess_chart(old: ChartVersion, new: ChartVersion, diff: str, deployer: str) -> ChartUpdates:
    """`diff` has the changes of all objects of the chart's release."""
    if not diff:
        if diagnostic := _find_diagnostic(old, new, deployer):
            return ChartUpdates(is_fully_shown=False, diagnostics=(diagnostic,))
        if _changes_values(old, new):
            return ChartUpdates(is_fully_shown=False, has_unused_values=True)
    shows_versions = all(_has_word(diff, version) for version in _list_chosen_versions(old, new))
    return ChartUpdates(shows_versions and _changes_only_versions(old, new))


def _has_word(diff: str, version: str) -> bool:
    return bool(re.search(rf"(?<![\d.]){re.escape(version)}(?!\.?\d)", diff))


def _changes_values(old: ChartVersion, new: ChartVersion) -> bool:
    return (old.values, old.defaults) != (new.values, new.defaults)


def _find_diagnostic(old: ChartVersion, new: ChartVersion, deployer: str) -> Diagnostic | None:
    """Return why a change of the chart or its values may do more than change no object."""
    if _changes_values(old, new):
        subject = f"the values of the chart {new.name} change"
    elif old.templates_digest != new.templates_digest:
        subject = f"the templates of the chart {new.name} change"
    else:
        return None
    suggestion = ""
    if "lookup" in new.cluster_reads:
        reason = "it calls `lookup`, which returns nothing in a plan"
    elif "APIs" in new.cluster_reads:
        reason = "it asks which APIs the cluster has. To tell it, set `apiVersions`"
        suggestion = APIS_SUGGESTION
    elif new.cluster_reads:
        reason = "it asks for the version of Kubernetes. To tell it, set `kubeVersion`"
        suggestion = KUBE_VERSION_SUGGESTION
    elif new.is_random and _changes_values(old, new):
        reason = "a value may go into one of its random fields"
    else:
        return None
    detail = f"{subject}, and no object does. But {reason}"
    return Diagnostic(Reason.UNSEEN_CHANGE, detail, deployer, suggestion=suggestion)


def _changes_only_versions(old: ChartVersion, new: ChartVersion) -> bool:
    if old.templates_digest != new.templates_digest:
        return False
    if old.version != new.version and not is_minor_update(old.version, new.version):
        return False
    for before, after in ((old.values, new.values), (old.defaults, new.defaults)):
        if before.digest != after.digest:
            return False
        if not all(_is_update(*pair) for pair in _pair_changed_versions(before, after)):
            return False
    return True


def _list_chosen_versions(old: ChartVersion, new: ChartVersion) -> Iterator[str]:
    """Yield the new versions in the values, except for those that come with a new chart."""
    pairs = list(_pair_changed_versions(old.values, new.values))
    if old.version == new.version:
        pairs += _pair_changed_versions(old.defaults, new.defaults)
    for _, version in pairs:
        yield version.rpartition(":")[2].removeprefix("v")


def _pair_changed_versions(
    before: ValuesFingerprint, after: ValuesFingerprint
) -> Iterator[tuple[str, str]]:
    for old, new in zip(before.versions, after.versions, strict=False):
        if old != new:
            yield old, new


def _is_update(old: str, new: str) -> bool:
    """Return whether an image, a tag, a digest or a version gets a minor update."""
    if _DIGEST.fullmatch(old) and _DIGEST.fullmatch(new):
        return True
    is_tag_update = is_image_update(f"image:{old}", f"image:{new}")
    return is_tag_update or is_image_update(old, new) or is_minor_update(old, new)
