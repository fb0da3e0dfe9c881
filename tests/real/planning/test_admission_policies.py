"""A plan finds what a cluster would refuse, also by the policies that other applications deploy.

These tests share one API server, which takes longer to start than several plans.
"""

import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from foretell.errors import AgentUnavailable
from foretell.kubernetes.objects.identity import KubeObject
from foretell.kubernetes.source_agents.pairs import ObjectSource, Render
from foretell.kubernetes.source_agents.render import render_source
from foretell.kubernetes.source_agents.side import WalkSide
from foretell.system.isolation import process
from tests.support.everyday.lists import write_deployment, write_inventory, write_manifest
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import URL
from tests.support.everyday.server import plan_in_both
from tests.support.kubernetes.findings import join
from tests.support.kubernetes.gitops import manifest
from tests.support.kubernetes.policies import (
    NO_BAD_TAG,
    cel_policy,
    constraint,
    exception,
    policy,
    rule,
    select,
    settings,
    shop_namespace,
    web,
)

BUMP = {"web/all.yaml": join([web("1.0.1")])}
TURNED_OFF = {"foretell.yaml": 'checks: {policy-not-evaluated: "off"}'}


@pytest.fixture(autouse=True)
def runs(
    real_tool: Callable[[str], Path], with_validation: None, monkeypatch: pytest.MonkeyPatch
) -> list[object]:
    """Turn on validation, and return a list that gets an entry for each run of the Kyverno CLI."""
    monkeypatch.setenv("PATH", str(real_tool("kyverno").parent), prepend=os.pathsep)
    commands: list[object] = []

    async def record(argv: Sequence[str], **options: Any) -> process.CompletedProcess:
        if "apply" in argv:
            commands.append(argv)
        return await process.run(argv, **options)

    monkeypatch.setattr("foretell.kubernetes.findings.policies.cli.run", record)
    return commands


def make_cluster(*objects: KubeObject | str) -> dict[str, str]:
    """Return a Flux repository with `web`, and an application for each of these objects."""
    files = {"web/all.yaml": join([web()])}
    for index, value in enumerate(objects):
        files[f"app{index}/all.yaml"] = value if isinstance(value, str) else join([value])
    source = {"kind": "GitRepository", "name": "flux-system"}
    names = (path.partition("/")[0] for path in files)
    deployers = (manifest("Kustomization", name, path=name, sourceRef=source) for name in names)
    return files | {"clusters/prod/apps.yaml": "".join(deployers)}


def make_unreachable_release(chart: str, name: str = "admission", **spec: Any) -> str:
    source = {"kind": "HelmRepository", "name": name}
    reference = {"spec": {"chart": chart, "version": "3.7.1", "sourceRef": source}}
    repository = manifest("HelmRepository", name, url="https://charts.invalid")
    return repository + manifest("HelmRelease", name, chart=reference, **spec)


def make_policy_release(name: str, **spec: Any) -> str:
    return make_unreachable_release("kyverno-policies", name, **spec)


def make_cluster_with_chart(template: str, **values: str) -> dict[str, str]:
    source = {"kind": "GitRepository", "name": "flux-system"}
    reference = {"spec": {"chart": "./guard", "sourceRef": source}}
    return make_cluster(manifest("HelmRelease", "guard", chart=reference, values=values)) | {
        "guard/Chart.yaml": "apiVersion: v2\nname: guard\nversion: 1.0.0",
        "guard/templates/all.yaml": template,
    }


def summarize(run: Run) -> list[str]:
    findings = (item for item in run.findings if item["check"] not in ("restart", "not-checked"))
    return [run.risk, *(f"{item['severity']} {item['check']}" for item in findings)]


BLOCKED = ["blocked", "fails refused"]
NOT_EVALUATED = ["review", "note policy-not-evaluated"]
IN_PRODUCTION = policy(rule(match=select(namespaceSelector={"matchLabels": {"env": "prod"}})))
RETAGGING = {"patchStrategicMerge": {"spec": {"containers": [{"name": "app", "image": "web:2"}]}}}
AUDIT = {"validationFailureAction": "Audit"}
UNREADABLE = [{"kind": "Secret", "name": "values"}]
HARMLESS: list[KubeObject | str] = [
    policy(validationFailureAction="Audit"),
    policy(rule(match=select("Service")), name="services"),
    make_policy_release("defaults"),
    make_policy_release("audited-cel", values=AUDIT | {"policyType": "ValidatingPolicy"}),
    make_policy_release("in-a-key", values={"pod-security.kubernetes.io/enforce": "baseline"}),
    make_policy_release("overridden", valuesFrom=UNREADABLE, values=AUDIT),
]
NO_EXEMPTIONS: list[KubeObject | str] = [
    exception(),
    make_unreachable_release(
        "kyverno", values={"features": {"policyExceptions": {"enabled": False}}}
    ),
    settings(resourceFilters="[*,*,*]") | {"metadata": {"name": "kyverno-notes"}},
]
IGNORES_SHOP = {"config": {"resourceFiltersIncludeNamespaces": ["sh*"]}}
CASES: dict[str, tuple[Sequence[KubeObject | str], list[str], int]] = {
    "no policy": ([], ["routine"], 0),
    "harmless policies": (HARMLESS, ["routine"], 0),
    "ValidatingPolicy": ([cel_policy()], BLOCKED, 2),
    "Gatekeeper": ([constraint()], NOT_EVALUATED, 0),
    "exception": ([policy(), exception()], ["routine"], 1),
    "mutation": (
        [policy(), policy(rule(mutate=RETAGGING), name="retag", validationFailureAction="Audit")],
        ["routine"],
        1,
    ),
    "labels": ([IN_PRODUCTION, shop_namespace(env="prod")], BLOCKED, 2),
    "filter": ([policy(), settings(resourceFilters="[*,*,web*]")], ["routine"], 0),
    "Kyverno's namespace": (
        [policy(), make_unreachable_release("kyverno", targetNamespace="shop")],
        ["routine"],
        0,
    ),
    "Kyverno's values": (
        [policy(), make_unreachable_release("kyverno", values=IGNORES_SHOP)],
        ["routine"],
        0,
    ),
    "no exemptions": ([policy(), *NO_EXEMPTIONS], BLOCKED, 2),
}
WITH_ALL = ("harmless policies", "Gatekeeper", "labels", "Kyverno's values")
"""`--all` skips the search for sources. These are a pass, a note, a refusal and an exemption."""


@pytest.mark.parametrize("case", CASES)
async def test_an_image_update(shop: Shop, runs: list[object], case: str) -> None:
    objects, expected, run_count = CASES[case]

    run = await shop.plan(make_cluster(*objects), BUMP)

    assert (summarize(run), len(runs)) == (expected, run_count)
    if case in WITH_ALL:
        assert run.findings == (await shop.plan_on_laptop("--all")).findings


def assert_unseen(run: Run, *names: str) -> None:
    """Assert that the only finding is a note, which names the sources with these names."""
    assert summarize(run) == NOT_EVALUATED
    (message,) = (one["message"] for one in run.findings if one["check"] == "policy-not-evaluated")
    sources = message.partition(" may enforce policies")[0].rpartition("; ")[2].split(", ")
    assert sorted(source.rpartition("/")[2] for source in sources) == sorted(names)


async def test_unreachable_charts_that_may_enforce_policies_are_named(
    shop: Shop, runs: list[object]
) -> None:
    one_rule = AUDIT | {"validationFailureActionByPolicy": {"tags": "Enforce"}}
    files = make_cluster(
        make_policy_release("all-rules", values={"validationFailureAction": "Enforce"}),
        make_policy_release("one-rule", values=one_rule),
        make_unreachable_release("guard", "other-chart", values={"failureAction": "Enforce"}),
    )

    run = await shop.plan(files, BUMP)

    assert_unseen(run, "all-rules", "one-rule", "other-chart")
    assert not runs
    assert run.findings == (await shop.plan_on_laptop("--all")).findings


async def test_a_policy_that_may_refuse_is_named_once(shop: Shop) -> None:
    signed = policy(rule(verifyImages=[{"imageReferences": ["*"]}]))

    run = await shop.plan(make_cluster(constraint(), signed), BUMP)

    assert run.comment.count("Gatekeeper") == 1
    assert "an image registry" in run.comment


@pytest.mark.parametrize(("objects", "expected"), [([], ["routine"]), ([policy()], BLOCKED)])
async def test_the_note_can_be_turned_off(
    shop: Shop, objects: list[KubeObject], expected: list[str]
) -> None:
    run = await shop.plan(make_cluster(constraint(), *objects) | TURNED_OFF, BUMP)

    assert summarize(run) == expected


async def test_no_validate_skips_the_policies(shop: Shop, runs: list[object]) -> None:
    run = await shop.plan(make_cluster(policy(), constraint()), BUMP, "--no-validate")

    assert (summarize(run), runs) == (["routine"], [])
    assert "policies weren't evaluated" in run.text


async def test_a_tightened_policy_finds_the_other_applications(shop: Shop) -> None:
    files = make_cluster(policy(validationFailureAction="Audit")) | BUMP

    run = await shop.plan(files, {"app0/all.yaml": join([policy()])})

    assert summarize(run) == ["review", "breaks refused"]


async def test_a_server_refuses_the_same_and_stores_no_secret(shop: Shop, database: str) -> None:
    message = "Found {{ request.object.spec.containers[0].env[0].value }}"
    files = make_cluster(policy(rule(validate=NO_BAD_TAG | {"message": message})), constraint())
    container = {"env": [{"name": "PASSWORD", "value": "kiwi-7391-lantern"}]}
    old, new = ({"web/all.yaml": join([web(tag, container=container)])} for tag in ("1", "1.0.1"))

    run = await plan_in_both(shop, database, shop.propose(files | old, new))

    assert summarize(run) == [*BLOCKED, "note policy-not-evaluated"]
    assert "kiwi" not in run.text


async def test_the_values_of_an_unchanged_chart_are_masked(shop: Shop) -> None:
    template = join([policy(rule(validate=NO_BAD_TAG | {"message": "See {{.Values.password}}"}))])

    run = await shop.plan(make_cluster_with_chart(template, password="kiwi-7391-lantern"), BUMP)

    assert summarize(run) == BLOCKED
    assert "kiwi" not in run.text + str(run.findings)


async def test_sources_with_unknown_actions_are_named(shop: Shop) -> None:
    def deploy(name: str, **post_build: object) -> str:
        source = {"kind": "GitRepository", "name": "flux-system"}
        return manifest("Kustomization", name, path=name, sourceRef=source, postBuild=post_build)

    files = make_cluster(
        deploy("variable", substituteFrom=UNREADABLE),
        deploy("invalid", substitute={"A": True}),
        make_policy_release("unread-values", valuesFrom=UNREADABLE),
    )
    files["variable/all.yaml"] = join([policy(name="a", validationFailureAction="${ACTION}")])
    files["invalid/all.yaml"] = join([policy(name="b")])

    run = await shop.plan(files, BUMP)

    assert_unseen(run, "invalid", "unread-values")
    assert "ClusterPolicy/a may refuse this change" in run.text


def make_application_spec(path: str, cluster: str) -> dict[str, Any]:
    destination = {"server" if "://" in cluster else "name": cluster, "namespace": "shop"}
    return {
        "project": "default",
        "source": {"repoURL": URL, "path": path},
        "destination": destination,
    }


def make_application(path: str, cluster: str, name: str = "", **spec: Any) -> str:
    return manifest("Application", name or path, **make_application_spec(path, cluster) | spec)


def make_application_set(cluster: str) -> str:
    template = {
        "metadata": {"name": "guard-{{name}}"},
        "spec": make_application_spec("guard", cluster),
    }
    return manifest("ApplicationSet", "guard", generators=[{"clusters": {}}], template=template)


def make_argo_repository(*manifests: str) -> dict[str, str]:
    """Return a repository that deploys `web` to `prod`, and has a policy in `guard/`."""
    files = {f"argocd/{index}.yaml": text for index, text in enumerate(manifests)}
    files["argocd/web.yaml"] = make_application("web", "prod")
    return files | {"web/all.yaml": join([web()]), "guard/all.yaml": join([policy()])}


PROD_SECRET = """
apiVersion: v1
kind: Secret
metadata: {name: prod, labels: {argocd.argoproj.io/secret-type: cluster}}
stringData: {name: prod, server: "https://prod"}
"""
KYVERNO_SOURCE = {
    "repoURL": "https://charts.invalid",
    "chart": "kyverno",
    "targetRevision": "3.7.1",
    "helm": {"values": "config: {resourceFiltersIncludeNamespaces: [shop]}"},
}
IF_INSTALLED = '{{ if .Capabilities.APIVersions.Has "kyverno.io/v1" }}\n'
REPOSITORIES = {
    "other clusters": (
        make_argo_repository(
            make_application("guard", "dev"),
            make_application("guard", "in-cluster", "hub"),
            make_application_set("lab"),
        ),
        ["routine"],
    ),
    "unknown URL": (make_argo_repository(make_application("guard", "https://a")), NOT_EVALUATED),
    "unknown clusters": (make_argo_repository(make_application_set("{{name}}")), NOT_EVALUATED),
    "values as text": (
        make_argo_repository(
            make_application("guard", "prod"),
            make_application(
                "kyverno",
                "prod",
                source=KYVERNO_SOURCE,
                destination={"name": "prod", "namespace": "kyverno"},
            ),
        ),
        ["routine"],
    ),
    "Capabilities": (
        make_cluster_with_chart(IF_INSTALLED + join([policy()]) + "\n{{ end }}"),
        NOT_EVALUATED,
    ),
    "computed API": (
        make_cluster_with_chart(
            join([cel_policy() | {"apiVersion": "{{.Values.api}}"}]), api="policies.kyverno.io/v1"
        ),
        BLOCKED,
    ),
    "computed action": (
        make_cluster_with_chart(
            join([policy(validationFailureAction="{{if true}}Enforce{{end}}")])
        ),
        BLOCKED,
    ),
}


@pytest.mark.parametrize("case", REPOSITORIES)
async def test_policies_that_are_hard_to_find(shop: Shop, case: str) -> None:
    files, expected = REPOSITORIES[case]

    assert summarize(await shop.plan(files, BUMP)) == expected


async def test_a_cluster_secret_shows_which_url_is_the_same_cluster(shop: Shop) -> None:
    files = make_argo_repository(
        make_application("guard", "https://prod", "same-url"),
        make_application("guard", "https://a", "other-url"),
        PROD_SECRET,
    )

    assert_unseen(await shop.plan(files, BUMP), "same-url")


async def test_an_audited_chart_is_skipped(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    files = make_cluster(make_policy_release("audited", values=AUDIT), make_policy_release("open"))
    releases = set()

    async def record(side: WalkSide, source: ObjectSource) -> Render:
        if source.helm_release:
            releases.add(source.title.rpartition("/")[2])
        return await render_source(side, source)

    monkeypatch.setattr("foretell.kubernetes.source_agents.walk.loop.render_source", record)
    await shop.plan(files, BUMP)

    assert releases == {"open"}


def make_overlays(environment: str, value: KubeObject) -> dict[str, str]:
    """Return two standalone kustomizations: `web` for prod, and one with a policy."""
    files = {}
    for path, content in {
        "web/overlays/prod": web(),
        f"guard/overlays/{environment}": value,
    }.items():
        files[f"{path}/kustomization.yaml"] = "resources: [all.yaml]"
        files[f"{path}/all.yaml"] = join([content])
    return files


OVERLAY_BUMP = {"web/overlays/prod/all.yaml": join([web("1.0.1")])}
PEERS = {
    "another environment or audited": (
        make_overlays("staging", policy())
        | make_overlays("prod", policy(validationFailureAction="Audit")),
        ["review"],
    ),
    "turned off": (make_overlays("prod", policy()) | TURNED_OFF, ["review"]),
    "made blocking": (
        make_overlays("prod", policy())
        | {"foretell.yaml": "checks: {policy-not-evaluated: fails}"},
        ["blocked", "fails policy-not-evaluated"],
    ),
}


@pytest.mark.parametrize("case", PEERS)
async def test_a_policy_in_another_deployment(shop: Shop, case: str) -> None:
    files, expected = PEERS[case]

    assert summarize(await shop.plan(files, OVERLAY_BUMP)) == expected
    if "foretell.yaml" not in files:  # the severity applies after the search
        assert summarize(await shop.plan_on_laptop("--all")) == expected


async def test_only_validation_notes_a_constraint_in_another_deployment(shop: Shop) -> None:
    run = await shop.plan(make_overlays("prod", constraint()), OVERLAY_BUMP)

    assert summarize(run) == NOT_EVALUATED
    assert summarize(await shop.plan_on_laptop("--all")) == NOT_EVALUATED
    assert summarize(await shop.plan_on_laptop("--no-validate")) == ["review"]


async def test_a_server_notes_another_deployment_too(shop: Shop, database: str) -> None:
    branches = shop.propose(make_overlays("prod", policy()), OVERLAY_BUMP)

    run = await plan_in_both(shop, database, branches)

    assert summarize(run) == NOT_EVALUATED
    assert "`guard` may enforce policies" in run.comment


@pytest.mark.parametrize("error", [RuntimeError(), AgentUnavailable("too many open files")])
async def test_a_failed_search_of_another_deployment_is_no_pass(shop: Shop, error) -> None:
    search = "foretell.kubernetes.source_agents.walk.loop.has_enforcing_source"
    shop.monkeypatch.setattr(search, AsyncMock(side_effect=error))

    run = await shop.plan(make_overlays("prod", policy()), OVERLAY_BUMP)

    assert summarize(run) == NOT_EVALUATED


# Listed paths

TOGETHER = write_inventory({"k8s/a": ["prod/west"], "k8s/b": ["prod/west"]})


async def test_a_kyverno_policy_of_another_path_refuses_an_update(shop: Shop) -> None:
    files = {"k8s/a/web.yaml": join([web()]), "k8s/b/policy.yaml": join([policy()])}

    run = await shop.plan(files | TOGETHER, {"k8s/a/web.yaml": join([web("1.0.1")])})

    assert run.code == 3
    assert "Bad tag" in run.comment


async def test_a_refused_default_is_explained(shop: Shop) -> None:
    old = write_deployment().replace("Deployment", "StatefulSet")
    new = old.replace('{"replicas"', '{"updateStrategy": {"type": "OnDelete"}, "replicas"')
    files = write_inventory({"dev": ["dev"]}) | {"dev/web.yaml": old}

    run = await shop.plan(files, {"dev/web.yaml": new})

    assert run.code == 3
    assert "default of the live object. To remove it, add `rollingUpdate: null`" in run.comment


async def test_a_policy_and_an_object_that_both_change_are_refused(shop: Shop) -> None:
    def write_paths(allowed: str, size: str) -> dict[str, str]:
        schema = {"type": "object", "properties": {"size": {"type": "string", "enum": [allowed]}}}
        version = {"name": "v1", "served": True, "storage": True}
        spec = {
            "group": "a.example",
            "names": {"kind": "Pet", "plural": "pets"},
            "scope": "Namespaced",
            "versions": [version | {"schema": {"openAPIV3Schema": schema}}],
        }
        kind = "apiextensions.k8s.io/v1", "CustomResourceDefinition"
        return {
            "k8s/a/crd.yaml": write_manifest(*kind, "pets.a.example", spec=spec),
            "k8s/b/cat.yaml": write_manifest("a.example/v1", "Pet", "cat", size=size),
        }

    run = await shop.plan(write_paths("small", "small") | TOGETHER, write_paths("tiny", "tniy"))

    (target,) = next(plan["targets"] for plan in run.plans if plan["deployment"]["slug"] == "b")
    assert [one["check"] for one in target["findings"] if one["severity"] != "note"] == ["refused"]
