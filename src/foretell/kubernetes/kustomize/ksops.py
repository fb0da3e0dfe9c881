"""Read what the generator ksops produces, without decrypting it.

Source: the README of viaduct-ai/kustomize-sops.
"""

from typing import Any

from foretell.text.nested import find_strings, get_map

_CONFIG_KEYS = frozenset({"apiVersion", "kind", "metadata", "files"})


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
    """Return whether the annotation `config.kubernetes.io/function` names only that program."""
    words = [word for line in str(script).splitlines() for word in line.partition("#")[0].split()]
    return words[:-1] == ["exec:", "path:"] and words[-1].rpartition("/")[2] == "ksops"


def read_secrets(document: Any) -> list[dict[str, Any]] | None:
    """Return the Secrets in a document, with their encrypted values.

    Return None if anything else is encrypted, or if kustomize would merge or rename a Secret.
    """
    if not get_map(document, "sops"):
        return None
    content = {key: value for key, value in document.items() if key != "sops"}
    items = content.get("items") if content.get("kind") == "List" else [content]
    return items if isinstance(items, list) and all(map(_is_plain_secret, items)) else None


def _is_plain_secret(item: Any) -> bool:
    fields = get_map(item)
    others = [value for key, value in fields.items() if key not in ("data", "stringData")]
    annotations = get_map(item, "metadata", "annotations")
    return (
        (fields.get("apiVersion"), fields.get("kind")) == ("v1", "Secret")
        and not any("ENC[" in text for text in find_strings(others))
        and not any("kustomize.config.k8s.io/" in str(key) for key in annotations)
    )
