"""Flux and Argo CD objects outrank guesses from the repository's layout."""

import pytest

from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.kubernetes.gitops import manifest

OLD = manifest("ConfigMap", "web", data={"color": "red"})
NEW = OLD.replace("red", "blue")


def flux(kind: str, name: str, **spec: object) -> str:
    return manifest(kind, f"{name}, namespace: flux-system", interval="1m", **spec)


def kustomization(name: str, path: str, source: str = "flux-system", **spec: object) -> str:
    reference = {"kind": "GitRepository", "name": source}
    return flux("Kustomization", name, path=path, prune=True, sourceRef=reference, **spec)


def app(path: str, source: str = "flux-system") -> str:
    return kustomization("web", path, source, targetNamespace="shop")


def bootstrap(path: str = "./k8s", url: str = URL) -> dict[str, str]:
    source = flux("GitRepository", "flux-system", url=url, ref={"branch": "main"})
    return {
        "k8s/flux-system/gotk-sync.yaml": source + kustomization("flux-system", path),
        "k8s/flux-system/kustomization.yaml": "resources: [gotk-sync.yaml]",
    }


@pytest.mark.parametrize(
    ("path", "content", "risk"),
    [
        ("apps/bus", app("./bus"), "blocked"),
        ("apps", app("./bus"), "blocked"),
        ("apps/bus", "resource: [bus.yaml]", "blocked"),
        ("apps", "{resources: [web.yaml], note: Flux drops this}", "unknown"),
        ("by-hand", app("./bus"), "unknown"),
    ],
    ids=["Flux object", "Flux object in the path", "typo", "field that Flux drops", "not built"],
)
async def test_a_kustomization_that_kustomize_rejects_blocks(
    shop: Shop, path: str, content: str, risk: str
) -> None:
    files = bootstrap() | {"k8s/web.yaml": app("./apps"), "apps/web.yaml": OLD}

    result = await shop.plan(files, {f"{path}/kustomization.yaml": content}, "--no-validate")

    assert result.risk == risk


@pytest.mark.parametrize(
    ("bootstrap_url", "url", "is_local"),
    [
        (URL, URL.replace("shop", "operator"), False),
        (URL.replace("shop", "old"), URL.replace("shop", "operator"), False),
        (URL.replace("shop", "old"), URL.replace("shop", "old"), True),
        (URL, URL.replace("github", "mirror"), True),
        (URL, URL.replace("acme", "vendor"), False),
    ],
    ids=["other", "other after a rename", "renamed", "mirror", "namesake"],
)
async def test_a_path_of_the_same_name_does_not_make_a_source_local(
    shop: Shop, bootstrap_url: str, url: str, is_local: bool
) -> None:
    source = flux("GitRepository", "second", url=url, ref={"branch": "main"})
    files = {"k8s/web.yaml": source + app("./config", "second"), "config/web.yaml": OLD}

    result = await shop.plan(
        bootstrap(url=bootstrap_url) | files, {"config/web.yaml": NEW}, "--no-validate"
    )

    (change,) = result.changes
    assert (change["namespace"] == "shop") is is_local


@pytest.mark.parametrize("path", ["./k8s/flux-system", "./k8s/sync"])
async def test_a_cluster_has_the_path_that_its_bootstrap_declares(shop: Shop, path: str) -> None:
    files = bootstrap(path) | {
        "k8s/sync/web.yaml": app("./k8s/web/prod"),
        "k8s/web/base/kustomization.yaml": "resources: [web.yaml]",
        "k8s/web/base/web.yaml": OLD,
        "k8s/web/prod/kustomization.yaml": "resources: [../base]",
    }

    result = await shop.plan(files, {"k8s/web/base/web.yaml": NEW}, "--no-validate")

    assert [change["namespace"] for change in result.changes] == ["shop"]
    assert not result.reasons


@pytest.mark.parametrize("overlay", [{}, {"tools/web/kustomization.yaml": "resources: [web.yaml]"}])
async def test_a_generated_deployer_replaces_the_guessed_target(
    shop: Shop, overlay: dict[str, str]
) -> None:
    template = app("<< print `tools/` inputs.app >>")
    generator = manifest(
        "ResourceSet", "tools", inputs=[{"app": "web"}], resourcesTemplate=template
    )
    files = bootstrap() | overlay | {"k8s/tools.yaml": generator, "tools/web/web.yaml": OLD}

    result = await shop.plan(files, {"tools/web/web.yaml": NEW}, "--no-validate")

    assert [change["namespace"] for change in result.changes] == ["shop"]
    assert not result.reasons


async def test_an_object_that_is_applied_by_hand_gets_its_clusters_variables(shop: Shop) -> None:
    variables = manifest("ConfigMap", "vars, namespace: flux-system", data={"color": "red"})
    post_build = {"substituteFrom": [{"kind": "ConfigMap", "name": "vars"}]}
    files = bootstrap("./k8s/flux-system") | {
        "k8s/flux-system/kustomization.yaml": "resources: [gotk-sync.yaml, vars.yaml]",
        "k8s/flux-system/vars.yaml": variables,
        "k8s/sync/web.yaml": kustomization(
            "web", "k8s/web", targetNamespace="shop", postBuild=post_build
        ),
        "k8s/web/web.yaml": OLD.replace("red", "${color}"),
    }
    edits = {"k8s/flux-system/vars.yaml": variables.replace("red", "blue")}

    result = await shop.plan(files, edits, "--no-validate")

    assert sorted(change["name"] for change in result.changes) == ["vars", "web"]
    assert not result.reasons
