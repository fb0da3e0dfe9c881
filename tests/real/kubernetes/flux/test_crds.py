"""The allow-lists of Flux have exactly the fields of its CRDs."""

from collections.abc import Callable
from pathlib import Path

import pytest

from foretell.kubernetes.flux.fields import ALLOW_LISTS
from tests.support.kubernetes.crds import list_mismatches, read_spec_schema

FILES = {
    "ArtifactGenerator": "source-watcher.yaml",
    "HelmRelease": "helm-controller.yaml",
    "ResourceSet": "fluxcd.controlplane.io_resourcesets.yaml",
}


@pytest.mark.parametrize("kind", ALLOW_LISTS)
def test_each_field_is_listed(real_tool: Callable[[str], Path], kind: str) -> None:
    if kind == "Kustomization":
        (file,) = (real_tool("kustomize-controller").parent / "bases").iterdir()
    else:
        file = real_tool("flux-crds") / FILES.get(kind, "source-controller.yaml")
    _, allow_list = ALLOW_LISTS[kind]
    assert list(list_mismatches(allow_list, read_spec_schema(file, kind))) == []
