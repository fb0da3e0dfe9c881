"""Find the secrets that a row must mask, although they come from another row of the tree."""

from collections.abc import Mapping, Sequence
from typing import Any

from foretell.kubernetes.diff.identity import KubeObject
from foretell.model.inventory import CompareSettings
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns


def find_shared_secrets(
    shared_objects: Sequence[KubeObject],
    shared_values: Any,
    row_objects: Mapping[str, Sequence[KubeObject]],
    settings: CompareSettings,
) -> tuple[Sequence[str], Sequence[str]]:
    """Return the secrets in the shared objects and values, and the rows that have a copy of one.

    The secrets are collected and indexed once. Doing so for each row would take quadratic time.
    """
    plain, shared = (Secrets(get_name_patterns(settings)) for _ in range(2))
    for value in (shared_values, *shared_objects):
        shared.collect(value)
    values = sorted(shared.list_values())

    def has_copy(objects: Sequence[KubeObject]) -> bool:
        return any(shared.mask_value(item) != plain.mask_value(item) for item in objects)

    return values, [name for name, objects in row_objects.items() if values and has_copy(objects)]
