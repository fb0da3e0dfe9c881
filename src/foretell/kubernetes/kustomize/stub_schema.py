"""Keep kustomize from parsing its OpenAPI schema if a build patches only custom resources.

Any strategic merge patch makes kustomize parse the schema of all built-in kinds, which takes
several times as long as a small build. It uses the schema only to merge the lists of those kinds,
so the common patch with `target: {kind: HelmRelease}` gains nothing from it.

Such a build gets a stub in place of the schema. A patch may still reach a built-in kind, for
example a Deployment in a HelmRelease's values. So the stub gives every field of these kinds an
invalid patch strategy, and kustomize fails at their first list. `cli.py` then runs the original
build. A build that succeeds with the stub hasn't merged a list that the real schema describes.

Source: yaml/walk/, and `PatchStrategyAndKey` in openapi/openapi.go (kyaml 0.20.1 and 0.21.1). The
scopes of kinds come from `precomputedIsNamespaceScoped` in that file, with either schema.
"""

import json

from foretell.frozen import replace
from foretell.kubernetes.kustomize.build import ROOT_DIRECTORY, ROOT_FILE, KustomizeBuild
from foretell.kubernetes.kustomize.schema_kinds import KINDS

VERIFIED_VERSIONS = frozenset({(5, 7, 1), (5, 8, 1)})
"""Before you add a version of kustomize, review its uses of the schema, and run the tests on it."""
_FILE = "stub-schema.json"
_POSSIBLE_REFERENCES = (b"$ref", b"\\u00", b"\0")
"""A YAML comment can refer to the real schema with `$ref`, also with JSON escapes or in UTF-16."""


def suits_stub_schema(build: KustomizeBuild) -> bool:
    """Return whether the stub is safe for a build, and likely to save time."""
    if build.has_own_schema or build.copies_fields:
        return False
    if not (build.patched_kinds and all(map(_is_custom_kind, build.patched_kinds))):
        return False
    contents = build.files.values()
    return not any(text in content for content in contents for text in _POSSIBLE_REFERENCES)


def add_stub_schema(build: KustomizeBuild) -> KustomizeBuild:
    """Return a build that either fails, or has the same output as `build`."""
    stub = {
        "additionalProperties": {"$ref": "#/definitions/stub"},
        "x-kubernetes-patch-strategy": False,  # kustomize requires a string
        "x-kubernetes-group-version-kind": [
            {"group": group, "version": version, "kind": kind}
            for (group, version), kinds in KINDS.items()
            for kind in kinds
        ],
    }
    files = {
        ROOT_FILE: build.files[ROOT_FILE] + f"openapi: {{path: {_FILE}}}\n".encode(),
        f"{ROOT_DIRECTORY}/{_FILE}": json.dumps({"definitions": {"stub": stub}}).encode(),
    }
    return replace(build, files=build.files | files)


def _is_custom_kind(pattern: str) -> bool:
    return pattern.isalnum() and not any(pattern in kinds for kinds in KINDS.values())
