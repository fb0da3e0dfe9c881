"""Sum up the report of a commit in one word, by which a workflow may merge it.

People merge `none` and `routine` unseen, and the author of the change may be hostile. So this
module lists what is harmless, and everything else needs review. It judges the objects. The agents
judge the templates and values behind them: see `Done.is_fully_shown`.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from foretell.model.commit import ChangedFile, CommitReport, Coverage, Risk
from foretell.model.doubt import is_unknown
from foretell.model.finding import Check
from foretell.model.impact import changes_image
from foretell.model.result import Action, Effect, Impact, RemoteChange, ResourceChange
from foretell.model.rollup import TargetRollup, select_affected
from foretell.model.verdict import VerdictStatus
from foretell.secrets.masking import MASK, MASKED_VALUE_PATTERN
from foretell.text.diff.fields import FieldChange
from foretell.text.versions import IMAGE, VERSION, is_image_update, is_minor_update

_ROUTINE_CHECKS = (Check.RESTART, Check.DOWNTIME, Check.NOT_CHECKED)
"""An object that can't be checked, such as one without a CRD, stays valid with another version."""
_HIDDEN = re.compile(r"(?:^|/)\.(?!helmignore\Z)")
"""Hidden files and folders configure CI systems and other tools."""
_DOCUMENTATION = re.compile(r"(?:\.(?:md|rst|adoc|png|jpe?g|gif|drawio)|(?:^|/)LICENSE)\Z")
_DEPLOYMENT_INPUT = re.compile(
    r"(?:\.(?:ya?ml|json|lock|tgz|tpl|gotmpl|jsonnet|libsonnet|env|helmignore)|/NOTES\.txt)\Z"
)
"""A chart reads all files in its folder, but a script there may also run elsewhere."""
_VERSION_LABEL = re.compile(
    r'\.labels(?:\.chart|\["(?:helm\.sh/chart|app\.kubernetes\.io/version)"\])\Z'
)
_VERSION_METADATA = re.compile(r'(?i)\.(?:labels|annotations)\b.{0,300}(?:version|chart)(?:"\])?\Z')
_VERSION_VARIABLE = re.compile(r"(?i)\.env\[[\w.-]{0,100}(?:version|tag)\]\.value\Z")
_ARGUMENT = re.compile(r"\.(?:(?:args|command)\[\d++\]|env\[[\w.-]++\]\.value)\Z")
_VERSION_OF_SOURCE = re.compile(
    r"spec\.(?:chart\.spec\.version|ref\.(?:tag|digest)|version"
    r"|(?:template\.spec\.)?source(?:s\[[^\]]++\])?\.targetRevision)"
)
_INPUT_OF_SOURCE = re.compile(
    r"spec\.(?:values|images|postBuild\.substitute"
    r"|(?:template\.spec\.)?source(?:s\[[^\]]++\])?\.(?:helm|kustomize\.images))\b"
)
_VALUES_KEY = re.compile(r'data\["[\w.-]{0,100}values\.ya?ml"\]')
_VERSION_LINE = re.compile(r" *+(?:image|tag|version): \S++\n?")
_GITOPS_GROUPS = ("argoproj.io/", "fluxcd.io/")
_CHECKSUM_FIELD = re.compile(r"(?i)\.template\.metadata\.annotations\b.{0,300}(?:checksum|hash)")
_CHECKSUMS = re.compile(r"[0-9a-f]{32,64} [0-9a-f]{32,64}")
_WORD_SEPARATOR = re.compile(r"""([\s="']++)""")

_Pair = tuple[str, str]
"""An old and a new text."""


@dataclass(frozen=True, slots=True)
class _Updates:
    """The minor updates of a target, in each form in which other fields may repeat them.

    `fetched` are those of charts and repositories that the plan has rendered in both versions.
    """

    fetched: frozenset[_Pair]
    all: frozenset[_Pair]


def assess_risk(report: CommitReport, *, is_whole: bool = True) -> Risk:
    """Return the worst risk that fits. Unless it `is_whole`, the report omits some deployments."""
    if report.choose_exit_code(allow_empty=True):
        return Risk.BLOCKED
    targets = select_affected(report.targets)
    risks = {*map(_assess_file, report.files), *map(_assess_target, targets)}
    if not is_whole:
        risks.add(Risk.UNKNOWN)
    if report.inventory_changes or not _change_only_versions(targets):
        risks.add(Risk.REVIEW)
    return next((risk for risk in Risk if risk in risks), Risk.NONE)


def _assess_file(file: ChangedFile) -> Risk:
    if file.coverage in (Coverage.NOT_COVERED, Coverage.OTHER_DEPLOYMENT):
        return Risk.UNKNOWN
    is_input = file.is_only_input and _DEPLOYMENT_INPUT.search(file.path)
    is_harmless = is_input or _DOCUMENTATION.search(file.path)
    return Risk.NONE if is_harmless and not _HIDDEN.search(file.path) else Risk.REVIEW


def _assess_target(rollup: TargetRollup) -> Risk:
    """Return a target's risk, provided that its changed fields are only versions."""
    invocations = [agent.invocation for agent in rollup.agents if agent.invocation.is_affected]
    states = [agent.has_changes for agent in rollup.agents]
    states += [rollup.has_changes, *(result.has_changes for result in rollup.results)]
    if None in states or is_unknown(rollup.doubts):
        return Risk.UNKNOWN
    if (
        rollup.target.change
        or rollup.assumptions
        or not all(invocation.is_fully_shown for invocation in invocations)
        or not all(map(_is_plain_fetch, _list_remotes(rollup)))
        or any(verdict.status is not VerdictStatus.PASSED for verdict in rollup.verdicts)
        or any(finding.check not in _ROUTINE_CHECKS for finding in rollup.findings)
        or any(change.is_suppressed or _may_appear(change) for change in rollup.resources)
        or any(result.suppressed for result in rollup.results)
    ):
        return Risk.REVIEW
    changes = _list_changes(rollup)
    if not (changes or rollup.has_changes):
        return Risk.NONE
    return Risk.ROUTINE if changes and all(map(_is_plain_update, changes)) else Risk.REVIEW


def _list_changes(rollup: TargetRollup) -> list[ResourceChange]:
    """Return the changed objects. What an owner doesn't apply now, it may apply later."""
    return [change for change in rollup.resources if change.action is not Action.NO_OP]


def _list_remotes(rollup: TargetRollup) -> list[RemoteChange]:
    return [change for agent in rollup.agents for change in agent.invocation.remotes]


def _is_plain_fetch(change: RemoteChange) -> bool:
    if change.before is None or change.after.follows:
        return False
    return is_minor_update(change.before.version, change.after.version)


def _may_appear(change: ResourceChange) -> bool:
    """Return whether it's an object that only some renders of a random template have."""
    return change.action is Action.NO_OP and bool(change.diff) and not change.fields


def _is_plain_update(change: ResourceChange) -> bool:
    is_recreated = change.effect is Effect.RECREATED or bool(change.immutable_fields)
    return (
        change.action is Action.MODIFY
        and bool(change.fields)
        and change.impact is not Impact.ACCESS
        and (bool(change.hook_phases) or not is_recreated)
    )


def _change_only_versions(targets: Sequence[TargetRollup]) -> bool:
    """Return whether each changed field is a minor update, or a listed copy of one.

    The targets count together, because an application's version is often set in its parent.
    """
    changes = [change for rollup in targets for change in _list_changes(rollup)]
    updates = _find_updates(targets, changes)
    for change in changes:
        for field in change.fields:
            is_allowed = _is_update(change, field) or _is_copy(change, field, updates)
            if not is_allowed or _is_masked(field):
                return False
    # A checksum alone says that something changes which no object shows.
    return bool(updates.all) or not changes


def _find_updates(targets: Sequence[TargetRollup], changes: Sequence[ResourceChange]) -> _Updates:
    fetched, rendered = set[_Pair](), set[_Pair]()
    for rollup in targets:
        for remote in _list_remotes(rollup):
            if remote.before:
                fetched.update(_list_forms(remote.before.version, remote.after.version))
    for change in changes:
        for field in change.fields:
            if _is_update(change, field):
                rendered.update(_list_forms(field.old, field.new))
    return _Updates(frozenset(fetched), frozenset(fetched | rendered))


def _is_masked(field: FieldChange) -> bool:
    text = f"{field.old} {field.new}"
    return MASK in text or bool(MASKED_VALUE_PATTERN.search(text))


def _is_owner(change: ResourceChange) -> bool:
    """Return whether it's an object of Flux or Argo CD that says what to deploy."""
    is_gitops = any(group in change.api_version for group in _GITOPS_GROUPS)
    return is_gitops and change.kind not in ("Rollout", "CronWorkflow", "WorkflowTemplate")


def _is_update(change: ResourceChange, field: FieldChange) -> bool:
    """Return whether a field is a minor update of a deployed object's image or version label."""
    if _is_owner(change) or not (isinstance(field.old, str) and isinstance(field.new, str)):
        return False
    if changes_image(field):
        return is_image_update(field.old, field.new)
    return bool(_VERSION_LABEL.search(field.path)) and is_minor_update(field.old, field.new)


def _list_forms(old: str, new: str) -> Iterator[_Pair]:
    """Yield the forms in which other fields repeat an update.

    For `web:v1.2@sha256:…`, these are the whole text, `v1.2@sha256:…`, the digest, the tag, and
    the version number in the tag.
    """
    yield old, new
    old_tag, new_tag = old, new
    before, after = IMAGE.fullmatch(old), IMAGE.fullmatch(new)
    if before and after:
        old_tag, new_tag = before["tag"], after["tag"]
        yield old[before.start("tag") :], new[after.start("tag") :]
        yield before["digest"] or "", after["digest"] or ""
        yield old_tag, new_tag
    old_version, new_version = _find_version(old_tag), _find_version(new_tag)
    if old_version and new_version:
        yield old_version, new_version


def _find_version(text: str) -> str:
    """Return the first version number in a text, or ""."""
    return next(iter(VERSION.findall(text)), "")


def _is_copy(change: ResourceChange, field: FieldChange, updates: _Updates) -> bool:
    """Return whether a field only repeats one of the updates.

    Only checksums count, and fields that are known to hold a version. In another field, such as a
    volume's `subPath`, the same number could select different data.
    """
    old, new, path = field.old, field.new, field.path
    if not (isinstance(old, str) and isinstance(new, str)) or "selector" in path.lower():
        return False
    if _CHECKSUM_FIELD.search(path):
        return bool(_CHECKSUMS.fullmatch(f"{old} {new}"))
    if _VERSION_METADATA.search(path) or _VERSION_VARIABLE.search(path):
        return _repeats(old, new, updates.all)
    if _is_owner(change):
        if _VERSION_OF_SOURCE.fullmatch(path):
            return _repeats(old, new, updates.fetched)
        return bool(_INPUT_OF_SOURCE.match(path)) and _repeats(old, new, updates.all)
    if change.kind == "ConfigMap" and _VALUES_KEY.fullmatch(path):  # for Flux's `valuesFrom`
        return bool(_VERSION_LINE.fullmatch(new)) and _repeats(old, new, updates.all)
    return bool(_ARGUMENT.search(path)) and _names_updated_image(old, new, updates.all)


def _repeats(old: str, new: str, updates: frozenset[_Pair]) -> bool:
    """Return whether two texts differ only in the versions of these updates."""
    before, after = _WORD_SEPARATOR.split(old), _WORD_SEPARATOR.split(new)
    if old == new or len(before) != len(after):
        return False
    for old_word, new_word in zip(before, after, strict=True):
        if old_word == new_word or (old_word, new_word) in updates:
            continue
        versions = _find_version(old_word), _find_version(new_word)
        is_update = is_minor_update(old_word, new_word) or is_image_update(old_word, new_word)
        if not (is_update and versions in updates):
            return False
    return True


def _names_updated_image(old: str, new: str, updates: frozenset[_Pair]) -> bool:
    """Return whether an argument or a variable is the image that an operator is to start."""
    old_image, new_image = (text.rpartition("=")[2] for text in (old, new))
    # Only the host of a registry tells an image from a text such as `agent/web:1.2.3`.
    has_registry = "/" in old_image and "." in old_image.partition("/")[0]
    return has_registry and is_image_update(old_image, new_image) and _repeats(old, new, updates)
