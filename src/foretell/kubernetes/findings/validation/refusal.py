"""Tie an error of the API server to a field of the manifest, and word it without secrets."""

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Self

from foretell.kubernetes.findings.cluster import ClusterObject
from foretell.kubernetes.findings.pods import format_field
from foretell.kubernetes.findings.validation.errors import FieldProblem
from foretell.kubernetes.findings.validation.field_paths import locate_field
from foretell.secrets.masking import MASK, Secrets
from foretell.text.nested import FieldPath, find_differences, get_at
from foretell.text.wording import shorten

_MAX_DETAIL_LENGTH = 400
_MIN_SUBSTRING_LENGTH = 4
"""A shorter secret is masked only as a whole word, as it may be a part of many ordinary words."""
_LIST_INDEX = re.compile(r"\[[^\[\]]*+\]")


@dataclass(frozen=True, slots=True)
class ObjectRefusal:
    """One reason why the API server refused an object or its pod."""

    resource: ClusterObject
    problem: FieldProblem

    @property
    def path(self) -> FieldPath:
        """The path in the manifest. For a refused pod, it leads into the pod template."""
        if self.problem.is_in_pod:
            return (*self.resource.pod_path, *locate_field(self.resource.pod, self.problem.field))
        return locate_field(self.resource.value, self.problem.field)

    @property
    def field(self) -> str:
        """The path as text, such as `spec.ports[web].port`. Empty if the error names no field."""
        return format_field(self.resource.value, self.path) if self.problem.field else ""

    def is_like(self, other: Self) -> bool:
        """Return whether both have the same problem in the same field, ignoring list indexes."""
        is_same_field = _LIST_INDEX.sub("", self.field) == _LIST_INDEX.sub("", other.field)
        return is_same_field and self.problem.is_like(other.problem)

    def describe(self, secrets: Secrets, versions: Sequence[ClusterObject]) -> str:
        """Return a message without the secrets of the object's old and new `versions`."""
        problem = self.problem
        # The server got a substitute for the cluster IP, which would mean nothing to the user.
        value = "" if self.field.startswith("spec.clusterIP") else problem.value
        summary = f"{problem.reason} {value}".strip()
        text = ": ".join(filter(None, (summary, problem.detail)))
        # Mask first: a secret that is cut in half would no longer be recognized.
        text = shorten(_mask(text, secrets, versions).replace("`", "'"), _MAX_DETAIL_LENGTH)

        subject = f"{self.resource} can't create pods" if problem.is_in_pod else str(self.resource)
        return f"{subject}: `{self.field}`: {text}" if self.field else f"{subject}: {text}"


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
