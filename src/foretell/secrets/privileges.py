"""Find the fields of Kubernetes objects and Helm values that say what runs and what is allowed.

See docs/adr/0031-masks-must-not-blind-the-reviewer.md.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from foretell.secrets.names import DEFAULT_NAMES, SecretNames
from foretell.secrets.sensitivity import is_secret_manifest
from foretell.text.nested import FieldPath

_PRIVILEGE_KEYS: Final = frozenset(
    {
        *("roleRef", "aggregationRule", "serviceAccountName"),
        *("securityContext", "podSecurityContext", "containerSecurityContext"),
        *("hostPath", "hostNetwork", "hostPID", "hostIPC", "hostUsers", "hostPort"),
    }
)
_KEYS_BY_SIBLING: Final = {"subjects": "roleRef", "serviceAccount": "containers"}
"""These keys are privileges only next to their sibling. `serviceAccount` can also hold a key."""
_IMAGE_KEYS: Final = ("image", "images")
_IMAGE_PARTS: Final = frozenset(
    {"registry", "repository", "name", "tag", "digest", "reference", "newName", "newTag"}
)
"""Helm values keep credentials next to these keys."""
_DATA_KEYS: Final = ("data", "stringData", "binaryData")


def find_privileges(document: Any, names: SecretNames = DEFAULT_NAMES) -> Iterator[FieldPath]:
    """Yield the paths of the scalars that are images, RBAC, accounts or access to the host.

    Nothing in a Secret counts, and nothing below a key that `names` makes secret.
    """
    if not is_secret_manifest(document):
        yield from _find(document, (), names, is_privilege=False)


def _find(
    value: Any, path: FieldPath, names: SecretNames, *, is_privilege: bool
) -> Iterator[FieldPath]:
    if isinstance(value, list):
        for index, item in enumerate(value):
            yield from _find(item, (*path, index), names, is_privilege=is_privilege)
    elif isinstance(value, dict):
        is_image = next((step for step in reversed(path) if type(step) is str), "") in _IMAGE_KEYS
        for key, item in value.items():
            if key not in _DATA_KEYS and not names.is_secret(key):
                is_child = key in _IMAGE_PARTS if is_image else is_privilege
                is_child = is_child or _is_privilege_field(key, value)
                yield from _find(item, (*path, key), names, is_privilege=is_child)
    elif is_privilege:
        yield path


def _is_privilege_field(key: str, fields: Mapping[str, Any]) -> bool:
    is_rbac_rule = "verbs" in fields
    has_sibling = key in _KEYS_BY_SIBLING and _KEYS_BY_SIBLING[key] in fields
    return key in _PRIVILEGE_KEYS or key in _IMAGE_KEYS or is_rbac_rule or has_sibling
