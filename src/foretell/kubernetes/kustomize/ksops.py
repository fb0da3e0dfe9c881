"""Replace the plug-in ksops with built-in generators, without decrypting anything.

ksops decrypts the SOPS files that its config lists (see the README of viaduct-ai/kustomize-sops).
Usually only the values of a Secret are encrypted. A SecretGenerator with the literal
`password=ENC[…]` then gives a Secret with the same keys, which changes when the ciphertext does.
"""

import posixpath
from typing import Any

from foretell.kubernetes.kustomize.kustomization import KustomizationDirectory
from foretell.kubernetes.kustomize.plugins import load_plugin_configs
from foretell.text.nested import find_strings, get_map
from foretell.text.yaml import load_plain_documents

_CONFIG_KEYS = frozenset({"apiVersion", "kind", "metadata", "files"})
_NON_DATA_KEYS = frozenset({"apiVersion", "kind", "metadata", "type", "immutable"})
_BEHAVIOR = "kustomize.config.k8s.io/behavior"
_NEEDS_HASH = "kustomize.config.k8s.io/needs-hash"


def convert_to_builtin(
    directory: KustomizationDirectory, entry: str
) -> list[dict[str, Any]] | None:
    """Return SecretGenerators for an entry of `generators`, or None if they can't replace it."""
    files: list[str] = []
    for config in load_plugin_configs(directory, entry):
        config_files = _list_files(config)
        if config_files is None or directory.is_built_by_flux:  # Flux runs no external plug-in
            return None
        files += config_files

    generators: list[dict[str, Any]] = []
    for file in files:
        if not directory.reader.exists(directory.path, file):
            return None
        content = directory.reader.read(directory.resolve(file))
        for document in load_plain_documents(content, source=f"{directory.name}/{file}"):
            secrets = _list_secrets(document.value)
            if secrets is None:
                return None
            generators += map(_make_generator, secrets)
    return generators


def _list_files(config: Any) -> list[str] | None:
    """Return the files that a plug-in decrypts, or None if it does anything else."""
    match config:
        case {"apiVersion": "viaduct.ai/v1", "kind": "ksops", "files": list(files)}:
            annotations = get_map(config, "metadata", "annotations").values()
            is_plain = config.keys() <= _CONFIG_KEYS and all(map(_runs_ksops, annotations))
            return list(map(str, files)) if is_plain else None
        case _:
            return None


def _runs_ksops(annotation: object) -> bool:
    r"""Return whether an annotation, normally `config.kubernetes.io/function`, only runs ksops.

    >>> _runs_ksops("exec:\n  path: /usr/bin/ksops  # a comment")
    True
    """
    lines_without_comments = [line.partition("#")[0] for line in str(annotation).splitlines()]
    match " ".join(lines_without_comments).split():
        case ["exec:", "path:", executable]:
            return posixpath.basename(executable) == "ksops"
        case _:
            return False


def _list_secrets(document: Any) -> list[dict[str, Any]] | None:
    """Return the Secrets of a SOPS document, or None if it's anything else."""
    if not get_map(document, "sops"):
        return None
    content = {key: value for key, value in document.items() if key != "sops"}
    items = content.get("items") if content.get("kind") == "List" else [content]
    if not (isinstance(items, list) and all(map(_is_plain_secret, items))):
        return None
    return items


def _is_plain_secret(manifest: object) -> bool:
    """Return whether it's a Secret in which nothing but the data is encrypted."""
    others = {
        key: value for key, value in get_map(manifest).items() if key not in ("data", "stringData")
    }
    return (
        (others.get("apiVersion"), others.get("kind")) == ("v1", "Secret")
        and others.keys() <= _NON_DATA_KEYS
        and not any("ENC[" in text for text in find_strings(others))
    )


def _make_generator(secret: dict[str, Any]) -> dict[str, Any]:
    metadata = get_map(secret, "metadata")
    annotations = get_map(secret, "metadata", "annotations")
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
                key: value
                for key, value in annotations.items()
                if key not in (_BEHAVIOR, _NEEDS_HASH)
            },
            "immutable": secret.get("immutable") is True,
            "disableNameSuffixHash": str(annotations.get(_NEEDS_HASH)).lower() != "true",
        },
    }
