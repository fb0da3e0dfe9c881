"""Find the fields that determine which code runs and with which permissions.

Copies of a secret are normally masked everywhere. An author could abuse that to hide a binding to
`cluster-admin` from the reviewer, by also putting that string in a Secret. So copies stay readable
in *privilege* fields: images, RBAC, service accounts, security contexts and host access.

Fields are recognized by their keys at any depth, so custom resources and Helm values count too.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from foretell.secrets.names import DEFAULT_NAMES, SecretNames
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.text.nested import FieldPath

_PRIVILEGE_KEYS: Final = frozenset(
    {
        *("roleRef", "aggregationRule", "serviceAccountName"),
        *("securityContext", "podSecurityContext", "containerSecurityContext"),
        *("hostPath", "hostNetwork", "hostPID", "hostIPC", "hostUsers", "hostPort"),
    }
)
_REQUIRED_SIBLINGS: Final = {"subjects": "roleRef", "serviceAccount": "containers"}
"""Keys that count only beside another key. Outside a pod, `serviceAccount` may hold credentials."""
_IMAGE_KEYS: Final = ("image", "images")
_IMAGE_PARTS: Final = frozenset(
    {"registry", "repository", "name", "tag", "digest", "reference", "newName", "newTag"}
)
"""The fields of an `image` map that count. Helm values can have registry credentials there too."""
_DATA_KEYS: Final = ("data", "stringData", "binaryData")


def find_privileges(document: Any, names: SecretNames = DEFAULT_NAMES) -> Iterator[FieldPath]:
    """Yield the path of each scalar in a privilege field.

    Skips Secrets, and everything below `data` or a secret name such as `password`.

    >>> list(find_privileges({"image": {"tag": "v1", "username": "bot"}, "replicas": 2}))
    [('image', 'tag')]
    """
    if not is_secret_manifest(document):
        yield from _find_paths(document, (), names, is_privilege=False)


def _find_paths(
    value: Any, path: FieldPath, names: SecretNames, *, is_privilege: bool
) -> Iterator[FieldPath]:
    if isinstance(value, list):
        for index, child in enumerate(value):
            yield from _find_paths(child, (*path, index), names, is_privilege=is_privilege)
    elif isinstance(value, dict):
        parent_key = next((step for step in reversed(path) if type(step) is str), None)
        is_image = parent_key in _IMAGE_KEYS
        for key, child in value.items():
            if key in _DATA_KEYS or names.is_secret(key):
                continue

            is_inherited = (key in _IMAGE_PARTS) if is_image else is_privilege
            child_is_privilege = is_inherited or _is_privilege_field(key, value)
            yield from _find_paths(child, (*path, key), names, is_privilege=child_is_privilege)
    elif is_privilege:
        yield path


def _is_privilege_field(key: str, fields: Mapping[str, Any]) -> bool:
    is_rbac_rule = "verbs" in fields
    has_sibling = key in _REQUIRED_SIBLINGS and _REQUIRED_SIBLINGS[key] in fields
    return key in _PRIVILEGE_KEYS or key in _IMAGE_KEYS or is_rbac_rule or has_sibling
