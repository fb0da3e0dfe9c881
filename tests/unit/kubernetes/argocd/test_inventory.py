"""An inventory written for Applications can be loaded, and contains no secret."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.inventory.load import parse_inventory
from foretell.inventory.selectors import make_matcher
from foretell.kubernetes.argocd.application import ApplicationSummary, read_application
from foretell.kubernetes.argocd.inventory import build_inventory, make_slugs
from foretell.kubernetes.argocd.repository import is_same_repository
from foretell.text.yaml import dump, load_documents

REPO_URL = "https://git.example.com/shop/platform.git"
WEB = {"repoURL": REPO_URL, "path": "charts/web", "targetRevision": "main"}


def app(
    name: str, *sources: object, project: str = "default", **fields: object
) -> ApplicationSummary:
    spec = {
        "project": project,
        "destination": {"server": "https://eu.example.com", "namespace": "web"},
        "sources": list(sources),
    }
    metadata = {"name": name, "namespace": "argocd", **fields}
    application = read_application(metadata, spec, "shop/platform")
    assert application is not None
    return application


@pytest.mark.parametrize(
    "address",
    [
        "https://git.example.com/shop/platform",
        "https://git.example.com/shop/platform.git",
        "https://git.example.com/Shop/Platform/",
        "https://user:word@git.example.com:8443/shop/platform",
        "git@git.example.com:shop/platform.git",
        "ssh://git@git.example.com:22/shop/platform.git",
    ],
)
def test_all_spellings_of_an_address_are_one_repository(address: str) -> None:
    assert is_same_repository("shop/platform", address)
    assert is_same_repository(REPO_URL, address)
    assert not is_same_repository("shop/platform2", address)
    assert not is_same_repository("other/platform", address)
    assert not is_same_repository("https://elsewhere.example.com/shop/platform", address)


def test_a_longer_path_is_another_repository() -> None:
    assert not is_same_repository("shop/platform", "https://git.example.com/group/shop/platform")
    assert is_same_repository("group/shop/platform", "https://git.example.com/group/shop/platform")


def test_a_local_directory_is_a_repository() -> None:
    assert is_same_repository("file:///srv/git/platform", "file:///srv/git/platform")
    assert not is_same_repository("file:///srv/git/platform", "file:///srv/git/other")


def test_each_path_is_a_deployment_and_each_application_a_target() -> None:
    applications = [
        app("web-eu", WEB, project="eu"),
        app("web-us", WEB, project="us"),
        app("config", {**WEB, "path": "plain"}, project="eu"),
    ]
    document = build_inventory(
        applications, server="https://argo.example.com", repository="shop/platform"
    )
    inventory = parse_inventory({"foretell.yaml": dump(document)}).inventory
    assert [deployment.slug for deployment in inventory.deployments] == ["charts-web", "plain"]
    assert [environment.name for environment in inventory.environments] == ["eu", "us"]
    matches = make_matcher()
    targets = {
        (deployment.slug, environment.name, resource.identifier)
        for deployment in inventory.deployments
        for environment in inventory.environments
        for resource in inventory.resources
        if matches(deployment.resource_selector, {"resource": resource.to_dict()})
        and matches(environment.resource_selector, {"resource": resource.to_dict()})
    }
    assert targets == {
        ("charts-web", "eu", "argocd/web-eu"),
        ("charts-web", "us", "argocd/web-us"),
        ("plain", "eu", "argocd/config"),
    }


def test_a_deployment_lists_the_paths_that_it_reads_if_they_are_known() -> None:
    values = {"repoURL": REPO_URL, "ref": "values"}
    redis = {"repoURL": "https://charts.example.com", "chart": "redis"}
    prod_values = {"helm": {"valueFiles": ["$values/envs/prod.yaml", "values.yaml"]}}
    applications = [
        app("web-eu", WEB, values, {**redis, **prod_values}),
        app("web-us", {**WEB, "helm": {"valueFiles": ["../us.yaml", "own.yaml"]}}),
        app("made", {**WEB, "path": "made", "plugin": {"name": "any"}}),
        app("root", {**WEB, "path": "."}),
    ]
    document = build_inventory(
        applications, server="https://argo.example.com", repository="shop/platform"
    )
    reads = {
        deployment["name"]: deployment.get("metadata") for deployment in document["deployments"]
    }
    assert reads == {
        "charts/web": {"github/reads": ["charts/us.yaml", "charts/web", "envs/prod.yaml"]},
        "made": None,
        ".": None,
    }


def test_text_in_an_application_is_not_read_as_a_reference_or_template() -> None:
    values = {"global": {"env": "FORETELL_SECRET_KEY"}, "text": "{{ .Values.x }}"}
    application = app("web", {**WEB, "helm": {"valuesObject": values}})
    document = build_inventory(
        [application], server="https://argo.example.com", repository="shop/platform"
    )
    (resource,) = parse_inventory({"foretell.yaml": dump(document)}).inventory.resources
    text = resource.config["application"]
    assert isinstance(text, str)
    (manifest,) = load_documents(text, source="application")
    assert manifest.value["spec"]["sources"][0]["helm"]["valuesObject"] == values


def test_the_token_is_a_reference() -> None:
    document = build_inventory(
        [app("web", WEB)], server="https://argo.example.com", repository="x/y"
    )
    assert document["jobAgents"][0]["config"]["apiKey"] == {"env": "ARGOCD_AUTH_TOKEN"}


def test_fields_added_by_the_server_are_removed() -> None:
    application = app(
        "web",
        WEB,
        labels={"team": "shop"},
        annotations={
            "note": "x",
            "kubectl.kubernetes.io/last-applied-configuration": "{}",
        },
        uid="u-1",
        finalizers=["resources-finalizer.argocd.argoproj.io"],
        ownerReferences=[{"kind": "ApplicationSet", "name": "fleet"}],
    )
    document = build_inventory(
        [application], server="https://argo.example.com", repository="shop/platform"
    )
    (resource,) = document["resources"]
    (manifest,) = load_documents(resource["config"]["application"], source="application")
    assert manifest.value["metadata"] == {
        "name": "web",
        "namespace": "argocd",
        "labels": {"team": "shop"},
        "annotations": {"note": "x"},
        "finalizers": ["resources-finalizer.argocd.argoproj.io"],
    }
    assert resource["metadata"]["madeBy"] == "fleet"


def test_temporary_applications_and_other_repositories_are_recognized() -> None:
    spec = {"source": WEB}
    metadata = {"name": "x", "labels": {"ctrlplane.dev/plan": "true"}}
    assert read_application(metadata, spec, "shop/platform").is_temporary
    assert read_application({"name": "x"}, spec, "shop/other").local_sources == []
    assert read_application({"name": "x"}, {}, "shop/platform").local_sources == []


def test_an_application_of_an_app_of_apps_names_its_parent() -> None:
    annotations = {"argocd.argoproj.io/tracking-id": "parent:argoproj.io/Application:argocd/child"}
    assert app("child", WEB, annotations=annotations).parent == "parent"


def test_a_chart_from_another_repository_is_grouped_by_its_values_file() -> None:
    chart = {
        "repoURL": "https://charts.example.com",
        "chart": "web",
        "helm": {"valueFiles": ["$values/envs/eu/web.yaml"]},
    }
    assert app("web", chart, {"repoURL": REPO_URL, "ref": "values"}).path == "envs/eu"


PATHS = st.lists(st.text(min_size=1, max_size=100), unique=True, max_size=20)


@pytest.mark.slow
@given(PATHS)
def test_slugs_are_valid_and_unique(paths: list[str]) -> None:
    unique_slugs = make_slugs(paths)
    assert len(set(unique_slugs)) == len(paths)
    document = {"deployments": [{"name": "x", "slug": slug} for slug in unique_slugs]}
    assert len(parse_inventory({"x.yaml": dump(document)}).inventory.deployments) == len(paths)


@pytest.mark.parametrize(
    ("paths", "expected"),
    [
        (["charts/web", "."], ["charts-web", "root"]),
        (["a/b", "a-b"], ["a-b-c14cddc0", "a-b-d44362d6"]),
    ],
)
def test_a_slug_looks_like_its_path(paths: list[str], expected: list[str]) -> None:
    assert make_slugs(paths) == expected


def test_a_long_slug_keeps_the_start_and_the_end_of_its_path() -> None:
    (slug,) = make_slugs([f"clusters/eu/{'platform/' * 8}billing/overlays/production"])
    assert slug.startswith("clusters-eu-")
    assert "-billing-overlays-production-" in slug
    assert len(slug) <= 63


@pytest.mark.parametrize("subdomain", ["ssh", "altssh"])
def test_a_host_for_ssh_over_port_443_has_the_same_repositories(subdomain: str) -> None:
    url = f"ssh://git@{subdomain}.example.com:443/shop/web.git"
    assert is_same_repository("https://example.com/shop/web", url)
    assert is_same_repository(url, "https://example.com/shop/web")
