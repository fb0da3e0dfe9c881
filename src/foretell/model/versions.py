"""Decide whether a changed field only follows a new version of an image or a chart.

Such a field doesn't make an update risky, and a report may count it without showing it. The author
of a change may be hostile, so this module lists the fields that are known to hold a version. In any
other, such as a volume's `subPath`, the same number could select different data.
"""

import re
from collections.abc import Iterable, Iterator, Set

from foretell.model.change import ResourceChange
from foretell.model.impact import changes_image
from foretell.text.diff.fields import FieldChange
from foretell.text.versions import IMAGE, VERSION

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


class NewVersions:
    """The new versions in some changes, in each form in which other fields may repeat them.

    `sources` are the old and new versions of the charts and repositories behind those changes.
    """

    def __init__(self, changes: Iterable[ResourceChange], sources: Iterable[_Pair] = ()) -> None:
        self._of_sources = {form for pair in sources for form in _list_forms(*pair)}
        self._all = set(self._of_sources)
        for change in changes:
            for field in change.fields:
                if is_version(change, field):
                    self._all.update(_list_forms(field.old, field.new))

    def explain(self, change: ResourceChange, field: FieldChange) -> bool:
        """Return whether a field is one of the versions, repeats one, or is a checksum."""
        old, new, path = field.old, field.new, field.path
        if not _may_be_version(field):
            return False
        if is_version(change, field):
            return True
        if is_checksum(field):
            # A checksum alone says that something changes which no object shows.
            return bool(self._all and _CHECKSUMS.fullmatch(f"{old} {new}"))
        if _is_deployer(change) and _VERSION_OF_SOURCE.fullmatch(path):
            return _repeats(old, new, self._of_sources)
        return _may_repeat_version(change, field) and _repeats(old, new, self._all)


def is_version(change: ResourceChange, field: FieldChange) -> bool:
    """Return whether a deployed object's image or version label gets another version, of any size.

    An image or a chart with another name is no new version.
    """
    if _is_deployer(change) or not _may_be_version(field):
        return False
    if changes_image(field):
        return _name_image(field.old) == _name_image(field.new)
    if not _VERSION_LABEL.search(field.path):
        return False
    old_name, new_name = (VERSION.split(x)[0].removesuffix("v") for x in (field.old, field.new))
    return field.path.endswith('/version"]') or old_name == new_name


def is_checksum(field: FieldChange) -> bool:
    """Return whether a field is an annotation that only restarts pods for another change."""
    if not _CHECKSUM_FIELD.search(field.path):
        return False
    return '["checksum/' in field.path or bool(_CHECKSUMS.fullmatch(f"{field.old} {field.new}"))


def _may_be_version(field: FieldChange) -> bool:
    are_texts = isinstance(field.old, str) and isinstance(field.new, str)
    return are_texts and "selector" not in field.path.lower()


def _name_image(image: str) -> str:
    match = IMAGE.fullmatch(image)
    return match["name"] if match else image.partition("@")[0]


def _is_deployer(change: ResourceChange) -> bool:
    """Return whether it's an object of Flux or Argo CD that says what to deploy."""
    is_gitops = any(group in change.api_version for group in _GITOPS_GROUPS)
    return is_gitops and change.kind not in ("Rollout", "CronWorkflow", "WorkflowTemplate")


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


def _may_repeat_version(change: ResourceChange, field: FieldChange) -> bool:
    path = field.path
    if _VERSION_METADATA.search(path) or _VERSION_VARIABLE.search(path):
        return True
    if _is_deployer(change):
        return bool(_INPUT_OF_SOURCE.match(path))
    if change.kind == "ConfigMap" and _VALUES_KEY.fullmatch(path):  # for Flux's `valuesFrom`
        return bool(_VERSION_LINE.fullmatch(field.new))
    # An argument or a variable can be the image that an operator is to start. Only the host of a
    # registry tells that from a text such as `agent/web:1.2.3`.
    old, new = (text.rpartition("=")[2] for text in (field.old, field.new))
    has_registry = "/" in old and "." in old.partition("/")[0]
    is_same_image = bool(IMAGE.fullmatch(old)) and _name_image(old) == _name_image(new)
    return bool(_ARGUMENT.search(path)) and has_registry and is_same_image


def _repeats(old: str, new: str, updates: Set[_Pair]) -> bool:
    """Return whether two texts differ only in the versions of these updates."""
    before, after = _WORD_SEPARATOR.split(old), _WORD_SEPARATOR.split(new)
    if old == new or len(before) != len(after):
        return False
    for words in zip(before, after, strict=True):
        if words[0] != words[1] and words not in updates and _find_swap(*words) not in updates:
            return False
    return True


def _find_swap(old: str, new: str) -> _Pair | None:
    """Return the versions in two words, if nothing else differs but the digest of an image."""
    before, after = IMAGE.fullmatch(old), IMAGE.fullmatch(new)
    if before and after and before["name"] == after["name"]:
        if before["digest"] and not after["digest"]:
            return None
        old, new = before["tag"], after["tag"]
    old_parts, new_parts = VERSION.split(old, maxsplit=1), VERSION.split(new, maxsplit=1)
    if len(old_parts) == 1 or old_parts[::2] != new_parts[::2]:
        return None
    return old_parts[1], new_parts[1]
