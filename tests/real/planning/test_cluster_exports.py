"""Plans with the rules of an export. `conformance/test_manual_edits.py` has real exports."""

import json
import os
from pathlib import Path
from typing import Any

import pytest

from foretell.cli.app import run
from tests.support.canary import assert_absent
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.server import plan_in_both
from tests.support.git import Files
from tests.support.kubernetes.findings import join, make, workload
from tests.support.kubernetes.gitops import CANARY

pytestmark = pytest.mark.usefixtures("with_validation")

IN_SHOP = {"namespace": "shop"}
PATHS = {"paths": {"k8s/prod": ["prod/eu"], "k8s/dev": ["dev"]}}
EXPORT = "exports/prod.json"
LIMIT = make(
    "v1/LimitRange",
    "max",
    IN_SHOP,
    spec={"limits": [{"type": "Container", "max": {"memory": "2Gi"}}]},
)
SCHEMA = {"type": "object", "properties": {"size": {"type": "integer"}}}
QUEUES = make(
    "apiextensions.k8s.io/v1/CustomResourceDefinition",
    "queues.example.com",
    {"uid": "1", "resourceVersion": "7"},
    spec={
        "group": "example.com",
        "names": {"kind": "Queue", "plural": "queues"},
        "scope": "Namespaced",
        "versions": [
            {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": SCHEMA}}
        ],
    },
)


def write_web(memory: str | None, *others: Any) -> str:
    container = {"resources": {"limits": {"memory": memory}}} if memory else {}
    selector = {"matchLabels": {"app": "api"}}
    return join([workload(container=container, metadata=IN_SHOP, selector=selector), *others])


def write_export(*items: Any) -> str:
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": items})


def make_files(*exported: Any, **discovery: Any) -> Files:
    settings = {"apps": PATHS, "exports": {"prod/eu": EXPORT}} | discovery
    return {
        "foretell.yaml": json.dumps({"discovery": settings}),
        EXPORT: write_export(*exported),
        **dict.fromkeys(("k8s/prod/web.yaml", "k8s/dev/web.yaml"), write_web("1Gi")),
    }


def list_findings(result: Run) -> list[str]:
    findings = (one for one in result.findings if one["check"] != "restart")
    return [f"{one['severity']} {one['check']}: {one['message']}" for one in findings]


async def test_only_the_trunks_export_judges_and_only_its_own_cluster(
    shop: Shop, database: str
) -> None:
    edits: Files = {
        **make_files(exports={}),
        **dict.fromkeys(("k8s/prod/web.yaml", "k8s/dev/web.yaml"), write_web("3Gi")),
    }
    live = make("v1/ConfigMap", "other", IN_SHOP, data={"a": CANARY})
    result = await plan_in_both(shop, database, shop.propose(make_files(LIMIT, live), edits))

    (finding,) = list_findings(result)
    assert finding.startswith("fails refused-pods")
    assert f"limit is 3Gi. This rests on the rules in `{EXPORT}`" in finding
    assert (result.code, result.changed_files[EXPORT]["coverage"]) == (3, "configuration")
    assert_absent(CANARY, result.text)
    assert list_findings(await shop.plan_on_laptop()) == [finding]


async def test_an_exported_crd_validates_and_git_wins_over_a_rule(shop: Shop) -> None:
    loose = LIMIT | {"spec": {"limits": [{"type": "Container", "max": {"memory": "4Gi"}}]}}
    queue = make("example.com/v1/Queue", "q", IN_SHOP, size="many")
    edits = {"k8s/prod/web.yaml": write_web("3Gi", loose, queue)}
    (finding,) = list_findings(await shop.plan(make_files(LIMIT, QUEUES), edits))
    assert finding.startswith("fails refused: Queue")


async def test_the_defaults_of_an_exported_limit_range_satisfy_a_quota(shop: Shop) -> None:
    quota = make("v1/ResourceQuota", "q", IN_SHOP, spec={"hard": {"limits.memory": "9Gi"}})
    files = {**make_files(LIMIT), "k8s/prod/quota.yaml": join([quota])}
    assert list_findings(await shop.plan(files, {"k8s/prod/web.yaml": write_web(None)})) == []


async def test_absence_from_an_export_proves_nothing(shop: Shop) -> None:
    exported = [
        make("storage.k8s.io/v1/StorageClass", "fast", provisioner="example.com/disk"),
        make("v1/Namespace", "shop"),
    ]
    request = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = make(
        "v1/PersistentVolumeClaim", "c", IN_SHOP, spec=request | {"storageClassName": "fasd"}
    )
    added = [claim, make("v1/ConfigMap", "a", {"namespace": "shoq"})]
    result = await shop.plan(make_files(*exported), {"k8s/prod/new.yaml": join(added)})
    assert (result.code, list_findings(result)) == (0, [])


@pytest.mark.parametrize("content", [None, "{", Path("../../outside.json")], ids=str)
async def test_an_unreadable_export_is_not_checked(shop: Shop, content: Any) -> None:
    files = {**make_files(), EXPORT: content}
    edits = {"k8s/prod/web.yaml": write_web("1Gi").replace("api:1", "api:2")}
    result = await shop.plan(files, edits)
    (finding,) = list_findings(result)
    assert finding.startswith("note not-checked")
    assert EXPORT in result.comment


@pytest.mark.parametrize("export", [EXPORT, "k8s/prod/export.json"])
async def test_an_export_is_no_target_but_hides_nothing_from_one(shop: Shop, export: str) -> None:
    files = {
        "foretell.yaml": json.dumps({"discovery": {"exports": {"prod": export, "prd": "x.json"}}}),
        "k8s/prod/web.yaml": write_web("1Gi"),
        export: write_export(),
    }
    result = await shop.plan(files, {export: write_export(LIMIT)})
    kinds = [change["kind"] for change in result.changes]
    assert (kinds, result.uncovered_paths) == ([] if export == EXPORT else ["LimitRange"], [])
    assert "no environment or cluster is named `prd`" in result.comment


async def test_a_change_cannot_escape_its_export_unnoticed(shop: Shop) -> None:
    restricted = make("v1/Namespace", "shop", {"labels": {"tier": "restricted"}})
    files = make_files(restricted, exports={"prod/eu": EXPORT, "dev": EXPORT})
    paths = {"paths": {"k8s/live": ["prod/eu1"], "k8s/dev": ["dev"]}}
    edits: Files = {
        "foretell.yaml": make_files(apps=paths)["foretell.yaml"],
        "k8s/prod/web.yaml": None,
        "k8s/live/web.yaml": write_web("3Gi"),
        "k8s/dev/namespace.yaml": join([make("v1/Namespace", "shop")]),
    }
    comment = (await shop.plan(files, edits, "--no-validate")).comment
    assert "no environment or cluster is named `prod/eu`" in comment
    assert "the new Namespace `shop` lacks labels that the exported one has" in comment


async def test_an_inventory_with_deployments_has_exports_too(shop: Shop) -> None:
    inventory = {
        "discovery": {"exports": {"prod/eu": EXPORT}},
        "jobAgents": [{"name": "manifests", "type": "manifests"}],
        "environments": [{"name": "prod"}],
        "resources": [{"identifier": "eu"}],
        "deployments": [{"name": "web", "jobAgentConfig": {"path": "k8s/prod"}}],
    }
    files = {**make_files(LIMIT), "foretell.yaml": json.dumps(inventory)}
    shop.propose(files, {"k8s/prod/web.yaml": write_web("3Gi")})
    result = await shop.plan_on_laptop()
    assert (result.code, "no effect" in result.text, "is named" in result.text) == (3, False, False)


async def test_an_export_can_come_from_a_pipe(shop: Shop) -> None:
    branches = shop.propose(make_files(exports={}), {"k8s/dev/web.yaml": write_web("3Gi")})
    reader, writer = os.pipe()
    os.write(writer, write_export(LIMIT).encode())
    os.close(writer)
    try:
        options = [f"--export={name}=/dev/fd/{reader}" for name in ("prod", "dev")]
        result = await shop.plan_pull_request(branches, *options)
    finally:
        os.close(reader)
    (finding,) = list_findings(result)
    assert "limit is 3Gi. This rests on the rules in `--export dev`" in finding


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (EXPORT, "expected CLUSTER=FILE"),
        ("prod=gone.json", "cannot read gone.json"),
        (f"dev/eu={EXPORT}", "is named `dev/eu`"),
        (f"prd={EXPORT}", "is named `prd` (the repository has: dev, prod)"),
    ],
)
def test_a_wrong_option_is_an_error(shop: Shop, value: str, message: str) -> None:
    shop.propose(make_files(), {})
    assert run(["plan", "--base", "main", "--export", value]) == 1
    assert message in shop.capsys.readouterr().err
