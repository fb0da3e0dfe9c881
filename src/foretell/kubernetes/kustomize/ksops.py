"""Read what the generator ksops produces, without decrypting it.

Source: the README of viaduct-ai/kustomize-sops.
"""

from typing import Any

from foretell.text.nested import find_strings, get_map

_CONFIG_KEYS = frozenset({"apiVersion", "kind", "metadata", "files"})
_SECRET_KEYS = frozenset({"apiVersion", "kind", "metadata", "type", "immutable"})
_BEHAVIOR, _NEEDS_HASH = (f"kustomize.config.k8s.io/{name}" for name in ("behavior", "needs-hash"))


def list_files(config: Any) -> list[str] | None:
    """Return the files that a plug-in decrypts, or None if it does anything else."""
    match config:
        case {"apiVersion": "viaduct.ai/v1", "kind": "ksops", "files": list(files)}:
            scripts = get_map(config, "metadata", "annotations").values()
            is_plain = config.keys() <= _CONFIG_KEYS and all(map(_runs_ksops, scripts))
            return list(map(str, files)) if is_plain else None
        case _:
            return None


def _runs_ksops(script: Any) -> bool:
    """Return whether the annotation `config.kubernetes.io/function` names only that tool."""
    words = [word for line in str(script).splitlines() for word in line.partition("#")[0].split()]
    return words[:-1] == ["exec:", "path:"] and words[-1].rpartition("/")[2] == "ksops"


def make_generators(document: Any) -> list[dict[str, Any]] | None:
    """Return a built-in generator for each Secret in a document, with its encrypted values.

    Return None if anything else is encrypted.
    """
    if not get_map(document, "sops"):
        return None
    content = {key: value for key, value in document.items() if key != "sops"}
    items = content.get("items") if content.get("kind") == "List" else [content]
    if not (isinstance(items, list) and all(map(_is_plain_secret, items))):
        return None
    return list(map(_make_generator, items))


def _is_plain_secret(item: Any) -> bool:
    others = {key: x for key, x in get_map(item).items() if key not in ("data", "stringData")}
    return (
        (others.get("apiVersion"), others.get("kind")) == ("v1", "Secret")
        and others.keys() <= _SECRET_KEYS
        and not any("ENC[" in text for text in find_strings(others))
    )


def _make_generator(secret: dict[str, Any]) -> dict[str, Any]:
    metadata, annotations = get_map(secret, "metadata"), get_map(secret, "metadata", "annotations")
    values = get_map(secret, "data") | get_map(secret, "stringData")
    return {
        "apiVersion": "builtin",
        "kind": "SecretGenerator",
        "metadata": {key: metadata[key] for key in ("name", "namespace") if key in metadata},
        "type": secret.get("type") or "Opaque",
        "behavior": annotations.get(_BEHAVIOR) or "create",
        "literals": [f"{key}={value or ''}" for key, value in values.items()],
        "options": {
            "labels": get_map(metadata, "labels"),
            "annotations": {
                k: v for k, v in annotations.items() if k not in (_BEHAVIOR, _NEEDS_HASH)
            },
            "immutable": secret.get("immutable") is True,
            "disableNameSuffixHash": str(annotations.get(_NEEDS_HASH)).lower() != "true",
        },
    }
