"""A change that no rendered object shows must still not pass as harmless."""

import pytest

from tests.everyday.plans import Shop
from tests.real.gitops import DEPLOYMENT, manifest

OWN_SOURCE = {"kind": "GitRepository", "name": "flux-system"}


def deploy(name: str, **spec: object) -> dict[str, str]:
    """Return a Flux Kustomization for the directory of this name."""
    text = manifest(
        "Kustomization", name, sourceRef=OWN_SOURCE, path=name, targetNamespace="shop", **spec
    )
    return {f"clusters/prod/{name}.yaml": text}


@pytest.mark.parametrize("directory", ["sets", "inputs"])
@pytest.mark.parametrize(
    ("reference", "expected_risk"),
    [
        ({"kind": "ResourceSetInputProvider", "name": "versions"}, "unknown"),
        ({"selector": {"matchLabels": {}}}, "unknown"),
        ({"name": "other"}, "review"),
    ],
    ids=["name", "selector", "another provider"],
)
async def test_an_input_provider_affects_its_resource_sets(
    shop: Shop, directory: str, reference: dict[str, object], expected_risk: str
) -> None:
    template = DEPLOYMENT.replace("web:1", "web:<< inputs.tag >>")
    resource_set = manifest(
        "ResourceSet", "web", inputsFrom=[reference], resourcesTemplate=template
    )
    provider = manifest(
        "ResourceSetInputProvider", "versions", type="Static", defaultValues={"tag": "blue"}
    )
    path = f"{directory}/provider.yaml"
    files = deploy("sets") | deploy(directory) | {"sets/web.yaml": resource_set, path: provider}

    branches = shop.propose(files, {path: provider.replace("blue", "green")})
    result = await shop.plan_pull_request(branches, "--no-validate")

    assert result.risk == expected_risk, result.comment
