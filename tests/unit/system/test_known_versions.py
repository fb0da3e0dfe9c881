"""The list of known versions matches the tests' tools, and newer tools are logged."""

import pytest
from structlog.testing import capture_logs

from foretell.system import known_versions
from tests.support.tools.build import TOOLS

TOOL_BY_NAME = {
    "Argo CD": "argocd",
    "Helm": "helm4",
    "Kubernetes": "kube-apiserver",
    "OpenTofu": "tofu",
    "Terraform": "terraform-new",
}


def test_the_tested_versions_are_those_that_run() -> None:
    tested = {known.name: known.tested for known in known_versions.ALL if known.tested}
    assert tested == {name: TOOLS[TOOL_BY_NAME.get(name, name.lower())].version for name in tested}
    assert TOOLS["flux-crds"].version == known_versions.FLUX.newest
    assert f"@v{known_versions.FLUX_OPERATOR.newest}" in repr(TOOLS["flux-crds"].recipe)


@pytest.mark.parametrize(("version", "count"), [((1, 11, 0), 1), ((1, 10, 9), 0), ((), 0)])
def test_only_a_newer_minor_release_is_logged(version: tuple[int, ...], count: int) -> None:
    with capture_logs() as events:
        known_versions.KnownVersion("helmfile", "1.10.0").log_if_newer(version)
    assert [event["version"] for event in events] == ["1.11.0"] * count
