"""`foretell compare` and `foretell versions`."""

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from foretell.cli.app import run
from tests.support.canary import assert_absent
from tests.support.git import GitRepository, write_files
from tests.support.kubernetes.findings import join, make, workload
from tests.support.kubernetes.gitops import CANARY, URL

pytestmark = pytest.mark.slow

LIST = """
discovery:
  apps:
    paths:
      k8s/staging: {environments: [staging], name: shop}
      k8s/prod-eu: {environments: [production/eu], name: shop}
      k8s/prod-us: {environments: [production/us], name: shop}
"""
Command = Callable[..., tuple[int, str]]


def write_web(suffix: str, *, image: str = "web:1", replicas: int = 2, extra: Any = ()) -> str:
    metadata = {"namespace": f"shop{suffix}"}
    env = [{"name": "DB", "value": f"db{suffix}.example.com"}]
    web = workload(
        f"web{suffix}", container={"image": image, "env": env}, metadata=metadata, replicas=replicas
    )
    settings = {f"app{suffix}.conf": f"bucket = logs{suffix}\nretries = 3\n"}
    return join([web, make("v1/ConfigMap", "web", metadata, data=settings), *extra])


def write_secret(password: str) -> dict[str, Any]:
    return make("v1/Secret", "db", stringData={"password": password})


def write_release(version: str) -> list[dict[str, Any]]:
    """Return a HelmRelease whose repository isn't in git."""
    source = {"kind": "HelmRepository", "name": "r"}
    chart = {"chart": "redis", "version": version, "sourceRef": source}
    spec = {"interval": "1h", "chart": {"spec": chart}}
    return [make("helm.toolkit.fluxcd.io/v2/HelmRelease", "cache", {"namespace": "db"}, spec=spec)]


def edit(staging: str | None = None, eu: str | None = None, us: str | None = None) -> None:
    texts = {"staging": staging, "prod-eu": eu, "prod-us": us or eu}
    write_files(Path(), {f"k8s/{name}/a.yaml": text for name, text in texts.items() if text})


@pytest.fixture
def foretell(work_tree: GitRepository, capsys: pytest.CaptureFixture[str]) -> Command:
    edit(write_web("-stg"), write_web(""))
    work_tree.commit({"foretell.yaml": LIST})

    def call(*arguments: str) -> tuple[int, str]:
        code = run(list(arguments))
        output = capsys.readouterr()
        return code, output.out or output.err

    return call


def compare(foretell: Command, *arguments: str) -> dict[str, Any]:
    code, output = foretell("compare", "staging", "production", *arguments, "-o", "json")
    assert code == 0, output
    return dict(json.loads(output))


def test_differences_in_only_the_name_are_counted_and_shown_on_request(foretell: Command) -> None:
    command = ("compare", "staging", "production", "--detailed-exitcode")
    code, output = foretell(*command)
    assert code == 0
    assert output.splitlines()[-2:] == [
        "Hid 7 differences in only the name. --show-names shows them.",
        "staging and production are equal apart from their names",
    ]

    code, output = foretell(*command, "--show-names")
    assert (code, "-          value: db-stg.example.com" in output) == (2, True)


def test_versions_come_first_then_unpaired_objects_then_diffs(foretell: Command) -> None:
    edit(write_web("-stg", image="web:2", replicas=1, extra=[make("v1/ConfigMap", "debug")]))
    _, output = foretell("compare", "staging", "production")

    parts = ["2        1", "Only in staging", "ConfigMap/default/debug", "-  replicas: 1"]
    positions = [output.index(part) for part in parts]
    assert positions == sorted(positions)
    assert compare(foretell, "--revision", "HEAD")["hasDifferences"] is False


@pytest.mark.parametrize(
    ("staging", "production"),
    [("db-production", "db-staging"), ("staging", ""), ("poststg", "post"), ("v1", "v2")],
)
def test_other_differences_are_never_hidden(
    foretell: Command, staging: str, production: str
) -> None:
    edit(*(join([make("v1/ConfigMap", "a", data={"k": text})]) for text in (staging, production)))
    (change,) = compare(foretell)["changes"]
    assert change["name"] == "a"


def test_clusters_that_differ_among_themselves_are_named(foretell: Command) -> None:
    edit(eu=write_web("-eu"), us=write_web("-us"))
    assert compare(foretell)["hasDifferences"] is False

    edit(us=write_web("-us", replicas=5))
    code, output = foretell("compare", "staging", "production", "--detailed-exitcode")
    assert (code, "production/eu stands for production, but differs from us" in output) == (2, True)
    assert "+  replicas: 5" in foretell("compare", "eu", "production/us")[1]


@pytest.mark.parametrize("output", ["table", "unified", "side-by-side", "markdown", "html", "json"])
def test_the_secrets_of_both_sides_are_masked(foretell: Command, output: str) -> None:
    other = "walnut-Harbor-4471"
    copies = make("v1/ConfigMap", "copies", data={"a": f"connect {other}", "<b>": "x"})
    edit(
        write_web("-stg", image="web:2", extra=[write_secret(f"{CANARY}-stg"), copies]),
        write_web("", extra=[write_secret(other), copies | {"data": {"a": f"use {CANARY}-stg"}}]),
    )
    _, text = foretell("compare", "staging", "production", "-o", output, "--full")

    assert "Secret" in text
    assert "connect ***" in re.sub("<[^>]*>", "", text)
    assert output != "html" or "<b>" not in text
    for secret in (CANARY, other):
        assert_absent(secret, text)


def test_secrets_that_differ_in_only_the_name_still_differ(foretell: Command) -> None:
    def write(password: str) -> str:
        return join([write_secret(password), make("v1/ConfigMap", "a", data={"k": password})])

    edit(write(f"{CANARY}-staging"), write(f"{CANARY}-production"))
    document = compare(foretell)
    assert {change["kind"] for change in document["changes"]} == {"Secret", "ConfigMap"}
    assert document["hidden"] == 0


def test_a_chart_that_cannot_be_rendered_is_neither_equal_nor_missing(foretell: Command) -> None:
    edit(*(write_web(suffix, extra=write_release("1.2.0")) for suffix in ("-stg", "")))
    document = compare(foretell)
    assert (document["hasDifferences"], document["problems"][0]["application"]) == (None, "cache")
    assert foretell("compare", "staging", "production", "--detailed-exitcode")[0] == 2

    edit(eu="kind: {")
    code, output = foretell("compare", "staging", "production", "-o", "json")
    document = json.loads(output)
    assert (code, document["onlyInOne"], bool(document["notCompared"])) == (1, [], True)


def test_versions_marks_the_rows_that_differ(foretell: Command) -> None:
    edit(
        write_web("-stg", image="stg.example.com/web:3", extra=write_release("1.3.0")),
        write_web("", image="example.com/web:2", extra=write_release("1.3.0")),
        write_web("", image="example.com/web:1", extra=write_release("1.3.0")),
    )
    code, output = foretell("versions")
    rows = [" ".join(line.split()[1:]) for line in output.splitlines()[1:3]]
    assert (code, rows) == (0, ["redis (chart) 1.3.0 1.3.0 same", "web 3 1 (us), 2 (eu) differs"])
    assert "These are the versions in git" in output
    assert "| `3` | `1` (us), `2` (eu) | **differs** |" in foretell("versions", "-o", "markdown")[1]

    (row,) = json.loads(foretell("versions", "cache", "-o", "json")[1])["versions"]
    assert row["environments"]["staging"] == [{"version": "1.3.0", "clusters": []}]


def test_another_image_or_tag_is_a_difference_of_versions(foretell: Command) -> None:
    edit(write_web("-stg", image="old:1"))
    assert [(row["name"], row["differs"]) for row in compare(foretell)["versions"]] == [
        ("old", True),
        ("web", True),
    ]
    edit(write_web("-stg", image="web:1-stg"))
    assert "-        image: web:1-stg" in foretell("compare", "staging", "production")[1]


def test_an_application_that_one_cluster_lacks_is_named(foretell: Command) -> None:
    entry = "      api: [staging, production/eu]\n"
    write_files(Path(), {"foretell.yaml": LIST + entry, "api/a.yaml": join([workload()])})
    (uneven,) = compare(foretell, "api")["unevenClusters"]
    assert (uneven["application"], uneven["shown"], uneven["others"]) == ("api", "eu", ["us"])


def test_a_hub_has_the_environments_of_its_clusters(foretell: Command) -> None:
    def write_application(name: str, path: str, cluster: str) -> dict[str, Any]:
        spec = {
            "source": {"repoURL": URL, "path": f"k8s/{path}"},
            "destination": {"name": cluster, "namespace": "shop"},
        }
        return make("argoproj.io/v1alpha1/Application", name, {"namespace": "argocd"}, spec=spec)

    clusters = [
        {"name": "a", "server": "https://a.example.com", "environment": "staging"},
        {"name": "b", "server": "https://b.example.com", "environment": "production"},
    ]
    settings = {"repoAliases": [URL], "clusters": clusters, "apps": {"paths": {"hub": ["hub"]}}}
    hub = [write_application("web-stg", "staging", "a"), write_application("web", "prod-eu", "b")]
    files = {"foretell.yaml": json.dumps({"discovery": settings}), "hub/a.yaml": join(hub)}
    write_files(Path(), files)
    edit(write_web("-stg", image="web:2"))

    (row,) = compare(foretell, "web")["versions"]
    assert (row["application"], row["differs"]) == ("web", True)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("compare staging prd", "no environment or cluster 'prd' (the repository has: staging, "),
        ("compare production production/eu", "overlap"),
        ("compare staging production wbe", "found no application 'wbe'"),
        ("versions wbe", "found no application 'wbe'"),
    ],
)
def test_an_unknown_name_is_an_error(foretell: Command, arguments: str, message: str) -> None:
    code, output = foretell(*arguments.split())
    assert (code, message in output) == (1, True), output
