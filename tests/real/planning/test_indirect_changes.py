"""A change that no rendered object shows must still not pass as harmless."""

import pytest

from tests.support.everyday.plans import Shop
from tests.support.kubernetes.gitops import DEPLOYMENT, manifest

OWN_SOURCE = {"kind": "GitRepository", "name": "flux-system"}


def deploy(name: str, **spec: object) -> dict[str, str]:
    """Return a Flux Kustomization for the directory of this name."""
    text = manifest(
        "Kustomization", name, sourceRef=OWN_SOURCE, path=name, targetNamespace="shop", **spec
    )
    return {f"clusters/prod/{name}.yaml": text}


@pytest.mark.parametrize(
    ("directory", "reference", "expected_risk"),
    [
        ("sets", {"kind": "ResourceSetInputProvider", "name": "versions"}, "unknown"),
        ("inputs", {"kind": "ResourceSetInputProvider", "name": "versions"}, "unknown"),
        ("inputs", {"selector": {"matchLabels": {}}}, "unknown"),
        ("sets", {"name": "other"}, "review"),
    ],
    ids=["same directory", "name", "selector", "another provider"],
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


def encrypt_for(*recipients: str, key: str = "age") -> str:
    field = {"age": "recipient", "pgp": "fp", "kms": "arn"}[key]
    sops = {key: [{field: name, "enc": "wrapped"} for name in recipients]}
    return manifest(
        "Secret", "db", stringData={"a": "ENC[AES256_GCM,data:YQ==,type:str]"}, sops=sops
    )


@pytest.mark.parametrize(
    ("key", "recipients", "note"),
    [
        ("pgp", ["kim"], "can still decrypt"),
        ("kms", ["kim", "cluster", "guest"], "who gets access"),
        ("age", ["cluster", "kim"], None),
    ],
    ids=["removed", "added", "reordered"],
)
async def test_other_sops_recipients_need_review(
    shop: Shop, key: str, recipients: list[str], note: str | None
) -> None:
    files = deploy("db", decryption={"provider": "sops"})
    files["db/secret.yaml"] = encrypt_for("kim", "cluster", key=key)

    branches = shop.propose(files, {"db/secret.yaml": encrypt_for(*recipients, key=key)})
    result = await shop.plan_pull_request(branches, "--no-validate")

    assert result.risk == ("review" if note else "none")
    assert note is None or note in result.comment


def encrypt_for_vault(*names: str) -> str:
    keys = "".join(
        f"  - vault_url: https://a.test\n    name: {name}\n    version: a\n" for name in names
    )
    return encrypt_for().partition("sops:")[0] + f"sops:\n  azure_kv:\n{keys}"


LONG_COMMENT = "#" + "a" * 300_000 + "\n"


@pytest.mark.parametrize(
    ("old", "new_path", "new"),
    [
        (encrypt_for_vault("kim", "cluster"), "db/secret.yaml", encrypt_for_vault("kim")),
        (encrypt_for("kim", "cluster"), "db/secret.sops.yaml", encrypt_for("kim")),
        (
            encrypt_for("kim", "cluster").replace("sops:", LONG_COMMENT + "sops:"),
            "db/secret.yaml",
            encrypt_for("kim").replace("sops:", LONG_COMMENT + "sops:"),
        ),
    ],
    ids=["Azure", "renamed", "large"],
)
async def test_a_removed_recipient_is_found(shop: Shop, old: str, new_path: str, new: str) -> None:
    files = deploy("db", decryption={"provider": "sops"}) | {"db/secret.yaml": old}

    branches = shop.propose(files, {"db/secret.yaml": None, new_path: new})
    result = await shop.plan_pull_request(branches, "--no-validate")

    assert "can still decrypt" in result.comment
