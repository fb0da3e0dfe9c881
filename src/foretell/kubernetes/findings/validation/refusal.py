"""Tie an error of the API server to a field of the manifest, and word it without secrets."""

import json
import re
from collections.abc import Sequence
from typing import Self

from foretell.frozen import Frozen
from foretell.kubernetes.findings.cluster import ClusterObject
from foretell.kubernetes.findings.pods import format_field
from foretell.kubernetes.findings.validation.errors import QUOTED, FieldProblem
from foretell.prose import Text, compose
from foretell.secrets.masking import MASK, Secrets
from foretell.text.nested import MISSING, FieldPath, find_differences, get_at, get_field
from foretell.text.wording import shorten

_MAX_DETAIL_LENGTH = 400
_MIN_SUBSTRING_LENGTH = 4
"""A shorter secret is masked only as a whole word, as it may be a part of many ordinary words."""
_LIST_INDEX = re.compile(r"\[[^\[\]]*+\]")

_SEGMENT = re.compile(rf"\[(?>[^\]\"]|{QUOTED})*+\]?|[^.\[]++")
"""Splits `.ports[name="web"].port` into `ports`, `[name="web"]` and `port`."""
_LIST_KEY = re.compile(rf"\b(\w++)=({QUOTED}|[^,\]]*+)")
"""Captures each key and value in `port=80,protocol="TCP"`."""


class ObjectRefusal(Frozen):
    """One reason why the API server refused an object, its pod or its deletion."""

    resource: ClusterObject
    problem: FieldProblem
    is_deletion: bool = False

    @property
    def path(self) -> FieldPath:
        """The path in the manifest. For a refused pod, it leads into the pod template."""
        if self.problem.is_in_pod:
            return (*self.resource.pod_path, *_locate_field(self.resource.pod, self.problem.field))
        return _locate_field(self.resource.value, self.problem.field)

    @property
    def field(self) -> str:
        """The path as text, such as `spec.ports[web].port`. Empty if the error names no field."""
        return format_field(self.resource.value, self.path) if self.problem.field else ""

    def is_like(self, other: Self) -> bool:
        """Return whether both have the same problem in the same field, ignoring list indexes."""
        is_same_field = _LIST_INDEX.sub("", self.field) == _LIST_INDEX.sub("", other.field)
        return is_same_field and self.problem.is_like(other.problem)

    def describe(self, secrets: Secrets, versions: Sequence[ClusterObject]) -> Text:
        """Return a message without the secrets of the object's old and new `versions`."""
        problem = self.problem
        # The server got a substitute for the cluster IP, which would mean nothing to the user.
        value = "" if self.field.startswith("spec.clusterIP") else problem.value
        summary = f"{problem.reason} {value}".strip()
        text = ": ".join(filter(None, (summary, problem.detail)))
        text = quote_safely(text, secrets, versions)

        if self.is_deletion:  # a fact, so that the override of an update doesn't cover this
            return compose(t"{self.resource} can't be {'deleted'}: {text}")
        subject = Text.of(self.resource)
        if problem.is_in_pod:
            subject += compose(t" can't create pods")
        if not self.field:
            return compose(t"{subject}: {text}")

        message = compose(t"{subject}: `{self.field}`: {text}")
        if self._is_default_of_old_type(versions):
            message += compose(
                t". That field is a default of the live object. To remove it, add "
                t"`{self.path[-1]}: null`, or with server-side apply, patch the live object"
            )
        return message

    def _is_default_of_old_type(self, versions: Sequence[ClusterObject]) -> bool:
        """Return whether no manifest has the refused field, and the `type` beside it changes.

        The server has filled in `rollingUpdate`, and an apply of `type: OnDelete` leaves it there.
        """
        is_set = any(get_at(one.value, self.path) not in (MISSING, None) for one in versions)
        types = {str(get_at(one.value, (*self.path[:-1], "type"))) for one in versions}
        return len(types) > 1 and not is_set and self.problem.reason != "required value"


def _locate_field(manifest: object, field: str) -> FieldPath:
    """Convert a path in the server's notation to keys and indexes. The field needn't exist.

    >>> _locate_field({"ports": [{"name": "dns"}, {"name": "web"}]}, '.ports[name="web"].port')
    ('ports', 1, 'port')
    >>> _locate_field({"data": {"app.yaml": ""}}, ".data.app.yaml")
    ('data', 'app.yaml')
    """
    segments: list[str] = _SEGMENT.findall(field)
    path = []
    node = manifest
    while segments:
        if segments[0].startswith("["):
            step = _resolve_brackets(node, segments.pop(0)[1:-1])
        else:
            step, segments = _split_key(node, segments)
        path.append(step)

        if isinstance(node, list) and isinstance(step, int) and step < len(node):
            node = node[step]
        else:
            node = get_field(node, str(step))
    return tuple(path)


def _split_key(node: object, segments: list[str]) -> tuple[str, list[str]]:
    """Return the next key and the remaining segments. A key with dots spans several segments."""
    if isinstance(node, dict):
        for count in range(1, len(segments) + 1):
            key = ".".join(segments[:count])
            if key in node:
                return key, segments[count:]
    return segments[0], segments[1:]


def _resolve_brackets(node: object, selector: str) -> str | int:
    """Return the list index for `0` or `name="web"`. Any other selector is the key of a map."""
    if selector.isdecimal():
        return int(selector)
    wanted = {key: text.strip('"') for key, text in _LIST_KEY.findall(selector)}
    if not wanted or not isinstance(node, list):
        return selector

    for index, entry in enumerate(node):
        # The selector can have defaults that the manifest omits, such as `protocol="TCP"`.
        if isinstance(entry, dict) and all(
            str(entry[key]) == wanted[key] for key in wanted if key in entry
        ):
            return index
    return selector


def quote_safely(text: str, secrets: Secrets, objects: Sequence[ClusterObject]) -> str:
    """Return a tool's message about these objects, masked and shortened for a finding."""
    # Mask first: a secret that is cut in half would no longer be recognized.
    return shorten(_mask(text, secrets, objects).replace("`", "'"), _MAX_DETAIL_LENGTH)


def _mask(text: str, secrets: Secrets, versions: Sequence[ClusterObject]) -> str:
    """Mask every value that the diff masks, even if it's escaped or too short for `mask_text`."""
    spellings = set()
    for version in versions:
        for path in find_differences(version.value, secrets.mask_manifest(version.value)):
            secret = get_at(version.value, path)
            if isinstance(secret, str | int | float):
                escaped = json.dumps(secret, ensure_ascii=False).strip('"')
                spellings |= {str(secret), escaped}

    # The longest go first, because one secret can contain another.
    for spelling in sorted(spellings - {""}, key=len, reverse=True):
        if len(spelling) >= _MIN_SUBSTRING_LENGTH:
            text = text.replace(spelling, MASK)
        else:
            text = re.sub(rf"(?<!\w){re.escape(spelling)}(?!\w)", MASK, text)
    return secrets.mask_text(text)
