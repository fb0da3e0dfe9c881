"""Find the secrets that an application must mask, although they come from another one."""

from collections.abc import Mapping, Sequence
from typing import Any

from foretell.kubernetes.diff.identity import KubeObject
from foretell.model.inventory import CompareSettings
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns


def find_shared_secrets(
    shared_objects: Sequence[KubeObject],
    shared_values: Any,
    application_objects: Mapping[str, Sequence[KubeObject]],
    *,
    settings: CompareSettings,
    inputs: Any,
    outside_git: Sequence[str] | None,
) -> tuple[Sequence[str], Sequence[str]]:
    """Return the secrets in shared objects and values, and the applications that copy one.

    The secrets are collected and indexed once. Doing so for each application would take quadratic
    time. `inputs` has the Helm values and Flux variables of the renders that produce a Secret, and
    `outside_git` those of them that don't come from git.
    """
    names = get_name_patterns(settings)
    plain, shared = Secrets(names), Secrets(names)
    shared.set_inputs(inputs, outside_git)
    for value in (shared_values, *shared_objects):
        shared.collect(value)
    values = sorted(shared.list_values())
    if not values:
        return [], []
    applications_with_copy = []
    for name, objects in application_objects.items():
        if any(shared.mask_value(item) != plain.mask_value(item) for item in objects):
            applications_with_copy.append(name)
    return values, applications_with_copy
