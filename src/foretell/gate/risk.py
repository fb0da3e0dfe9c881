"""Sum up the report of a commit in one word, by which a workflow may merge it.

The author of the change may be hostile. So this lists what is harmless, and all else needs review.
"""

import re
from collections.abc import Iterable, Iterator, Sequence, Set
from itertools import chain, starmap

from foretell.model.commit import ChangedFile, CommitReport, Coverage, Risk
from foretell.model.finding import Check
from foretell.model.impact import changes_image
from foretell.model.result import PLAN_KIND, Action, Effect, Impact, ResourceChange
from foretell.model.rollup import TargetRollup, select_affected
from foretell.model.verdict import VerdictStatus
from foretell.text.diff.fields import FieldChange

_ROUTINE_CHECKS = (Check.RESTART, Check.DOWNTIME, Check.NOT_CHECKED)
"""An object that can't be checked, such as one without a CRD, stays valid with another version."""
_HIDDEN = re.compile(r"(?:^|/)\.(?!(?:helmignore|terraform\.lock\.hcl)\Z)")
"""Hidden files and folders configure CI systems and other tools."""
_DOCUMENTATION = re.compile(r"(?:\.(?:md|rst|adoc|png|jpe?g|gif|drawio)|(?:^|/)LICENSE)\Z")
_DEPLOYMENT_INPUT = re.compile(
    r"(?:\.(?:ya?ml|json|lock|tgz|tpl|gotmpl|jsonnet|libsonnet|env|tf|tofu|tfvars|hcl|helmignore)"
    r"|/NOTES\.txt)\Z"
)
"""A chart reads all files in its folder, but a script there may also run elsewhere."""
_VERSION = re.compile(r"(?<![A-UW-Za-uw-z\d.])(\d{1,18}(?>\.\d{1,18})++)", re.ASCII)
_NUMBER = re.compile(r"\d{1,18}", re.ASCII)
_IMAGE = re.compile(r"(?P<name>[^@]+):(?P<tag>[\w.-]+)(?:@(?P<digest>sha256:[0-9a-f]{64}))?")
_VERSION_LABEL = re.compile(
    r'\.labels(?:\.chart|\["(?:helm\.sh/chart|app\.kubernetes\.io/version)"\])\Z'
)
_VERSION_FIELD = re.compile(r'(?i)(?:version|revision|tag|chart)(?:"?\])?(?:\.value)?\Z')
_CHECKSUM_FIELD = re.compile(r"(?i)\.template\.metadata\.annotations\b.{0,300}(?:checksum|hash)")
_CHECKSUMS = re.compile(r"[0-9a-f]{32,64} [0-9a-f]{32,64}")

_Pair = tuple[str, str]


def assess_risk(report: CommitReport, *, is_whole: bool = True) -> Risk:
    """Return the worst risk that fits. Unless it `is_whole`, the report omits some deployments."""
    if report.choose_exit_code(allow_empty=True):
        return Risk.BLOCKED
    risks = {
        *map(_assess_file, report.files),
        *map(_assess_target, select_affected(report.targets)),
    }
    if not is_whole:
        risks.add(Risk.UNKNOWN)
    if report.inventory_changes:
        risks.add(Risk.REVIEW)
    return next((risk for risk in Risk if risk in risks), Risk.NONE)


def _assess_file(file: ChangedFile) -> Risk:
    if file.coverage in (Coverage.NOT_COVERED, Coverage.OTHER_DEPLOYMENT):
        return Risk.UNKNOWN
    is_input = file.is_only_input and _DEPLOYMENT_INPUT.search(file.path)
    is_harmless = is_input or _DOCUMENTATION.search(file.path)
    return Risk.NONE if is_harmless and not _HIDDEN.search(file.path) else Risk.REVIEW


def _assess_target(rollup: TargetRollup) -> Risk:
    states = [x.has_changes for x in rollup.agents] + [x.has_changes for x in rollup.results]
    if None in (rollup.has_changes, *states) or rollup.target.assumptions:
        return Risk.UNKNOWN
    remotes = [change for agent in rollup.agents for change in agent.invocation.remotes]
    charts = [(item.before.version, item.after.version) for item in remotes if item.before]
    if (
        rollup.target.change
        or any(verdict.status is not VerdictStatus.PASSED for verdict in rollup.verdicts)
        or any(finding.check not in _ROUTINE_CHECKS for finding in rollup.findings)
        or any(change.is_suppressed or _may_appear(change) for change in rollup.resources)
        or any(result.suppressed for result in rollup.results)
        or any(not item.before or item.after.follows for item in remotes)
        or not all(starmap(_is_minor_update, charts))
    ):
        return Risk.REVIEW
    # What an owner doesn't apply now, it may apply later.
    changes = [change for change in rollup.resources if change.action is not Action.NO_OP]
    if not (changes or rollup.has_changes):
        return Risk.NONE
    if not changes or not all(map(_is_plain_update, changes)):
        return Risk.REVIEW
    fields = chain(*(x.fields for x in rollup.deciding_results), *(x.fields for x in changes))
    return Risk.ROUTINE if _change_only_versions(list(fields), charts) else Risk.REVIEW


def _may_appear(change: ResourceChange) -> bool:
    """Return whether it's an object that only some renders of a random template have."""
    return change.action is Action.NO_OP and bool(change.diff) and not change.fields


def _change_only_versions(fields: Sequence[FieldChange], charts: Iterable[_Pair]) -> bool:
    images = [(field.old, field.new) for field in fields if changes_image(field)]
    labels = [(str(x.old), str(x.new)) for x in fields if _VERSION_LABEL.search(x.path)]
    if not (all(starmap(_is_image_update, images)) and all(starmap(_is_minor_update, labels))):
        return False
    pairs = {pair for update in (*charts, *images, *labels) for pair in _list_parts(*update)}
    return bool(pairs) and all(changes_image(x) or _is_copy(x, pairs) for x in fields)


def _is_plain_update(change: ResourceChange) -> bool:
    is_recreated = change.effect is Effect.RECREATED or bool(change.immutable_fields)
    return (
        change.action is Action.MODIFY
        and change.result_kind != PLAN_KIND
        and bool(change.fields)
        and change.impact is not Impact.ACCESS
        and (bool(change.hook_phases) or not is_recreated)
    )


def _is_image_update(old: str, new: str) -> bool:
    before, after = _IMAGE.fullmatch(old), _IMAGE.fullmatch(new)
    if not (before and after) or (before["digest"] and not after["digest"]):
        return False
    return before["name"] == after["name"] and _is_minor_update(before["tag"], after["tag"])


def _is_minor_update(old: str, new: str) -> bool:
    """Return whether only numbers differ, not the major version, and the version isn't lower.

    That fits `v1.2.3`, `web-1.2.3` and `1.2.3-alpine3.19`, but not `latest`, `7` or a commit.
    """
    before, after = (_VERSION.split(text, maxsplit=1) for text in (old, new))
    if len(before) < 2 or len(after) < 2 or before[0] != after[0]:
        return False
    texts = ["".join(parts[1:]) for parts in (before, after)]
    low, high = ([int(number) for number in _NUMBER.findall(text)] for text in texts)
    return _NUMBER.split(texts[0]) == _NUMBER.split(texts[1]) and low[0] == high[0] and low <= high


def _list_parts(old: str, new: str) -> Iterator[_Pair]:
    """Yield the forms in which other fields repeat an update."""
    before, after = _IMAGE.fullmatch(old), _IMAGE.fullmatch(new)
    if before and after:
        yield old[before.start("tag") :], new[after.start("tag") :]
        yield before["digest"] or "", after["digest"] or ""
        old, new = before["tag"], after["tag"]
    yield old, new
    yield _VERSION.findall(old)[0], _VERSION.findall(new)[0]


def _is_copy(field: FieldChange, updates: Set[_Pair]) -> bool:
    """Return whether a field only follows the updates."""
    old, new = field.old, field.new
    if not (isinstance(old, str) and isinstance(new, str)) or "selector" in field.path.lower():
        return False
    if _CHECKSUM_FIELD.search(field.path) and _CHECKSUMS.fullmatch(f"{old} {new}"):
        return True
    is_version = bool(_VERSION_FIELD.search(field.path))
    if (old, new) in updates and (is_version or old.startswith("sha256:")):
        return True
    before, after = _VERSION.split(old), _VERSION.split(new)  # versions have odd indexes
    if old == new or before[::2] != after[::2]:
        return False
    differing = (pair for pair in zip(before, after, strict=True) if pair[0] != pair[1])
    # In other fields, `1.5` may be a quantity, and `10.0.0.1` an address.
    return all(pair in updates and (is_version or pair[0].count(".") == 2) for pair in differing)
