"""Make a live release, which contains real secrets, comparable with a render, which doesn't.

A chart is untrusted, so it's rendered with a *placeholder* string for each secret reference in its
values. `mask_live_secrets` puts the same placeholders into the live objects.

A field that is derived from a secret, such as a `checksum/password` annotation, still differs. If
the secrets are unchanged (`has_same_secrets`), the caller renders again with other placeholders
(`swap_placeholders`), and changes them back in the output (`restore_placeholders`). The fields that
then differ between the two renders are the derived ones.
"""

import json
from collections.abc import Iterator, Mapping
from typing import Any

from foretell.engine.agent.deployed_secrets import mask_deployed_secrets
from foretell.errors import InvalidRequest
from foretell.inventory.secrets import MaskedSecret
from foretell.kubernetes.deployers.source_comments import split_crds_directory
from foretell.kubernetes.objects.secret_values import decode_secret_value
from foretell.text.nested import get_map
from foretell.text.yaml import dump, load_documents


def mask_live_secrets(live: str, rendered: str, placeholders: Mapping[str, MaskedSecret]) -> str:
    """Return the objects of a live release with secrets replaced, to compare with `rendered`.

    `placeholders` maps each placeholder in `rendered` to its secret. Other text values of live
    Secrets become `live-secret-N` if they differ from the render. Raises InvalidRequest if `live`
    isn't valid YAML.
    """
    try:
        head = {_get_kind_and_name(manifest): manifest for manifest in _parse_objects(rendered)}
    except InvalidRequest:
        head = {}  # invalid YAML is reported later, when the objects are compared

    def find_in_head(manifest: dict[str, Any]) -> dict[str, Any] | None:
        return head.get(_get_kind_and_name(manifest))

    # The placeholders must come first: a value that then equals the render needs no other name.
    objects = [
        mask_deployed_secrets(manifest, find_in_head(manifest), placeholders)
        for manifest in _parse_objects(live)
    ]

    name_by_text = _name_differing_values(objects, head)
    secret_by_name = {
        name: MaskedSecret(text, other_placeholder="") for text, name in name_by_text.items()
    }

    def mask(manifest: dict[str, Any]) -> Any:
        if string_data := _get_secret_texts(manifest):
            masked = {key: name_by_text.get(text, text) for key, text in string_data.items()}
            return {**manifest, "stringData": masked}
        # Another object may repeat a Secret's value, for example in an environment variable.
        return mask_deployed_secrets(manifest, find_in_head(manifest), secret_by_name)

    return "\n---\n".join(dump(mask(manifest)) for manifest in objects)


def _name_differing_values(
    objects: list[dict[str, Any]], head: Mapping[tuple[str, str], dict[str, Any]]
) -> dict[str, str]:
    """Map each text in a live Secret that differs from the render to a name, `live-secret-N`.

    Only the live objects get these names. If the render were masked too, the chart's author could
    put a guessed password in the chart, and see if it gets masked.
    """
    names: dict[str, str] = {}
    for manifest in objects:
        head_data = _get_secret_texts(head.get(_get_kind_and_name(manifest), {}))
        for key, text in _get_secret_texts(manifest).items():
            if text != head_data.get(key):
                names.setdefault(text, f"live-secret-{len(names) + 1}")
    return names


def has_same_secrets(
    live_values: Any, head_values: Any, placeholders: Mapping[str, MaskedSecret]
) -> bool:
    """Return whether the head's values have secrets, and the live release has the same ones.

    The live values contain the real secrets, and the head's values contain placeholders.
    """
    expected = _find_strings_with_placeholders(head_values, (), placeholders)
    masked_live = mask_deployed_secrets(live_values, head_values, placeholders)
    deployed = _find_strings_with_placeholders(masked_live, (), placeholders)
    return bool(expected) and all(deployed.get(path) == text for path, text in expected.items())


def _find_strings_with_placeholders(
    value: Any, path: tuple[Any, ...], placeholders: Mapping[str, MaskedSecret]
) -> dict[Any, str]:
    """Return the strings that contain a placeholder, by their path."""
    if isinstance(value, str):
        return {path: value} if any(placeholder in value for placeholder in placeholders) else {}
    if isinstance(value, list | tuple):
        value = dict(enumerate(value))
    matches: dict[Any, str] = {}
    if isinstance(value, Mapping):
        for key, item in value.items():
            matches |= _find_strings_with_placeholders(item, (*path, key), placeholders)
    return matches


def swap_placeholders(
    values: dict[str, Any], placeholders: Mapping[str, MaskedSecret]
) -> dict[str, Any]:
    """Return the values with each secret's placeholder replaced by a different placeholder."""
    text = json.dumps(values)
    for placeholder, secret in placeholders.items():
        text = text.replace(placeholder, secret.other_placeholder)
    swapped: dict[str, Any] = json.loads(text)
    return swapped


def restore_placeholders(rendered: str, placeholders: Mapping[str, MaskedSecret]) -> str:
    """Undo `swap_placeholders` in a render, including the data of Secrets.

    Also drops the objects of `crds/`, and moves the text values of Secrets to `stringData`.
    """
    templates, _ = split_crds_directory(rendered)
    try:
        text = "\n---\n".join(map(dump, _parse_objects(templates)))
    except InvalidRequest:
        return rendered  # invalid YAML is reported later, when the objects are compared
    for placeholder, secret in placeholders.items():
        text = text.replace(secret.other_placeholder, placeholder)
    return text


def _get_kind_and_name(manifest: dict[str, Any]) -> tuple[str, str]:
    """Return the key that pairs objects. It has no namespace, which a template may omit."""
    return str(manifest.get("kind")), str(get_map(manifest, "metadata").get("name"))


def _parse_objects(text: str) -> Iterator[dict[str, Any]]:
    """Yield the objects, with the values of Secrets decoded."""
    for document in load_documents(text, source="the live release"):
        if isinstance(document.value, dict):
            yield _decode_secret(document.value)


def _get_secret_texts(manifest: Mapping[str, Any]) -> dict[str, str]:
    """Return the `stringData` of a Secret, or {} for any other object."""
    string_data = get_map(manifest, "stringData") if manifest.get("kind") == "Secret" else {}
    return {key: str(item) for key, item in string_data.items()}


def _decode_secret(manifest: dict[str, Any]) -> dict[str, Any]:
    """Move a Secret's text values from `data` to `stringData`. Other objects are unchanged."""
    data = manifest.get("data")
    string_data = manifest.get("stringData") or {}
    is_secret = manifest.get("kind") == "Secret"
    if not (is_secret and isinstance(data, dict) and isinstance(string_data, dict)):
        return manifest

    text_or_none = {key: _decode_base64_text(item) for key, item in data.items()}
    decoded = {key: item for key, item in text_or_none.items() if item is not None}
    binary = {key: item for key, item in data.items() if key not in decoded}
    return {**manifest, "data": binary, "stringData": {**decoded, **string_data}}


def _decode_base64_text(encoded: Any) -> str | None:
    decoded = decode_secret_value(encoded)
    try:
        return decoded.decode() if isinstance(decoded, bytes) else None
    except UnicodeDecodeError:
        return None
