"""No tool runs for nothing, and the report is the same as if it had."""

import json
import re
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from foretell.frozen import replace
from foretell.kubernetes.helm.client import get_helm, inspect_helm
from foretell.kubernetes.kustomize import renderer
from foretell.kubernetes.kustomize.build import ROOT_FILE, KustomizeBuild
from foretell.kubernetes.kustomize.cli import run_kustomize
from foretell.kubernetes.source_agents.walk import tree
from foretell.system import cache_entries
from foretell.system.api_server import ApiServers, CannotStart
from foretell.system.cache_keys import encode
from foretell.system.isolation import process, sandbox
from foretell.system.isolation.sandbox_pool import SandboxPool
from foretell.system.settings import make_settings
from foretell.system.toolchain import read_pins
from foretell.testing.agents import agent_tools
from tests.support.everyday.lists import write_inventory
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.sources import (
    BLUE,
    CHART,
    MANIFEST,
    OVERLAY,
    RED,
    TEMPLATE,
    write_object,
)
from tests.support.git import Files
from tests.support.kubernetes.gitops import Planner

SETTINGS = "apps/web/prod/kustomization.yaml"
FIELDS = {f"field{n}": {"type": "string", "description": f"{n:0400}"} for n in range(1000)}
SCHEMA = {"openAPIV3Schema": {"type": "object", "properties": FIELDS}}
CRD_SPEC = {
    "group": "example.com",
    "names": {"kind": "Queue", "plural": "queues"},
    "scope": "Namespaced",
    "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
}
CRD = json.dumps(
    {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "queues.example.com"},
        "spec": CRD_SPEC,
    }
)


@dataclass
class Work:
    """The runs of each tool, the builds as (directory, tracks origins), and each step's input."""

    tools: Counter[str] = field(default_factory=Counter)
    builds: Counter[tuple[str, bool]] = field(default_factory=Counter)
    large_steps: Counter[str] = field(default_factory=Counter)


@pytest.fixture
def shared_renders() -> None:
    """Share nothing, because these tests count the runs of helm."""


@pytest.fixture
def work(monkeypatch: pytest.MonkeyPatch) -> Work:
    work, send = Work(), SandboxPool._send_request

    directories = {}
    narrow = KustomizeBuild.for_kustomize

    def remember_directory(build: KustomizeBuild, files: dict[str, bytes]) -> KustomizeBuild:
        directories[encode(files)] = build.directories[0]
        return narrow(build, files)

    async def build(tools: Any, build: Any, *arguments: Any) -> Any:
        directory = directories[encode(build.files)]
        work.builds[directory, b"originAnnotations" in build.files[ROOT_FILE]] += 1
        return await run_kustomize(tools, build, *arguments)

    async def send_request(self: Any, request: bytes, name: str, timeout: Any = None) -> bytes:
        if len(request) > len(CRD):
            work.large_steps[name.split("'")[1]] += 1
        return await send(self, request, name, timeout)

    monkeypatch.setattr(process, "log_tool", lambda name, _: work.tools.update([name]))
    monkeypatch.setattr(KustomizeBuild, "for_kustomize", remember_directory)
    monkeypatch.setattr(renderer, "run_kustomize", build)
    monkeypatch.setattr(SandboxPool, "_send_request", send_request)
    return work


def write_deployer(name: str, path: str, **fields: object) -> str:
    source = {"kind": "GitRepository", "name": "flux-system"}
    spec = {"interval": "1h", "prune": True, "path": path, "sourceRef": source, **fields}
    return write_object("kustomize.toolkit.fluxcd.io/v1", "Kustomization", spec, name)


def make_cluster(kind: str = "HelmRelease", body: str = "spec: {interval: 5m}") -> dict[str, str]:
    """Flux deploys the cluster's own directory, with a patch for each object of this kind."""
    patch = f"apiVersion: v1\nkind: {kind}\nmetadata: {{name: any}}\n{body}"
    patches = [{"patch": patch, "target": {"kind": kind}}]
    return OVERLAY | {
        "clusters/prod/kustomization.yaml": "resources: [own.yaml, web.yaml, c.yaml]",
        "clusters/prod/own.yaml": write_deployer("own", "clusters/prod", patches=patches),
        "clusters/prod/web.yaml": write_deployer("web", "apps/web/prod", targetNamespace="shop"),
        "clusters/prod/c.yaml": RED.replace("name: web", "name: c, namespace: default"),
    }


async def plan(shop: Shop, files: Files, edits: Files) -> Run:
    shop.propose(files, edits)
    return await shop.plan_on_laptop("--no-validate")


async def test_an_unchanged_root_is_built_once_without_origins(shop: Shop, work: Work) -> None:
    result = await plan(shop, make_cluster(), {MANIFEST: BLUE})
    assert [change["file"] for change in result.changes] == [MANIFEST]
    assert work.builds == {("clusters/prod", False): 1, ("apps/web/prod", True): 2}


async def test_an_object_without_a_file_still_gets_that_of_its_deployer(shop: Shop) -> None:
    settings = "resources: [a.yaml]\nconfigMapGenerator: [{name: new}]"
    result = await plan(shop, make_cluster(), {SETTINGS: settings})
    assert [change["file"] for change in result.changes] == ["clusters/prod/web.yaml"]


async def test_a_patch_that_selects_an_object_is_applied(shop: Shop) -> None:
    result = await plan(shop, make_cluster(), make_cluster("ConfigMap", "data: {color: blue}"))
    assert "c" in [change["name"] for change in result.changes]


async def test_a_broken_patch_fails_although_it_selects_nothing(shop: Shop) -> None:
    assert (await plan(shop, make_cluster(), make_cluster(body="spec: {"))).risk == "blocked"


@pytest.mark.parametrize(
    ("files", "runs"),
    [
        ({"chart/values.yaml": "# {{ .a } has the values of\na: b"}, 2),
        ({"chart/values.yaml": "a: |\n  # {{ values .b }}"}, 12),
        ({"chart/templates/b.yaml": "{{ if .Values.a }}{{ values .Values.a }}{{ end }}"}, 4),
    ],
)
async def test_only_a_function_makes_helm_run_again(
    shop: Shop, work: Work, files: dict[str, str], runs: int
) -> None:
    inventory = write_inventory({"chart": ["prod"]})
    assert (await plan(shop, CHART | inventory | files, {TEMPLATE: BLUE})).changes
    assert work.tools["helm template"] == runs


async def test_each_guessed_release_is_rendered_once_for_each_revision(
    shop: Shop, work: Work
) -> None:
    values = {f"chart/values-{stage}.yaml": f"a: {stage}" for stage in ("dev", "qa", "prod")}
    assert (await plan(shop, CHART | values, {TEMPLATE: BLUE})).changes
    assert work.tools["helm template"] == 2 * len(values)


@pytest.mark.parametrize(("api", "walks"), [("other.test/v1", 1), ("example.com/v1", 2)])
async def test_large_crds_cross_the_sandbox_only_to_be_parsed_and_compared(
    shop: Shop, work: Work, api: str, walks: int
) -> None:
    # `make coverage` would use a thread instead.
    shop.monkeypatch.setattr("foretell.cli.plan.pipeline._start_sandbox", sandbox.FunctionSandbox)
    question = f'# requiredDropCapabilities {{{{ .Capabilities.APIVersions.Has "{api}" }}}}'
    source = {"kind": "GitRepository", "name": "flux-system"}
    chart = {"chart": "chart", "reconcileStrategy": "Revision", "sourceRef": source}
    spec = {"interval": "1h", "chart": {"spec": chart}}
    files = CHART | {
        "chart/crds/queue.yaml": CRD,
        "chart/templates/b.yaml": question,
        "clusters/prod/web.yaml": write_object("helm.toolkit.fluxcd.io/v2", "HelmRelease", spec),
    }
    result = await shop.plan_pull_request(shop.propose(files, {TEMPLATE: BLUE}), "--no-validate")
    assert len(result.changes) == 1
    assert work.tools["helm template"] == 2 * walks
    assert work.large_steps["read release output"] == 2 * walks
    assert not work.large_steps.keys() & {"read objects", "follow", "list lookup keys"}


async def test_an_edit_of_a_large_schema_is_shown(shop: Shop) -> None:
    edits = {MANIFEST: CRD.replace("field999", "renamed")}
    assert "renamed" in (await plan(shop, OVERLAY | {MANIFEST: CRD}, edits)).text


async def test_a_shared_base_is_read_once_to_find_the_inputs(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = {
        f"db/{name}/kustomization.yaml": "resources: [../base]" for name in ("dev", "qa", "prod")
    }
    files |= {"db/base/kustomization.yaml": "resources: [db.yaml]", "db/base/db.yaml": RED}
    names, read_bytes = list[str](), Path.read_bytes

    def read(path: Path) -> bytes:
        names.append(path.name)
        return read_bytes(path)

    monkeypatch.setattr(Path, "read_bytes", read)
    # Unlike threads, the sandbox's one child takes the steps in turn.
    monkeypatch.setattr(sandbox.ThreadIsolation, "run", run_in_turn)
    assert (await plan(shop, OVERLAY | files, {MANIFEST: BLUE})).changes
    assert names.count("db.yaml") == 1


async def run_in_turn(_: object, function: Any, *args: Any, **kwargs: Any) -> Any:
    return function(*args, **kwargs)


async def test_the_siblings_of_fluxs_own_kustomization_are_not_read_after_each_render(
    planner: Planner, monkeypatch: pytest.MonkeyPatch
) -> None:
    read = Counter[str]()
    read_specs = tree._read_specs

    async def count(side: Any, deployers: Any) -> Any:
        read.update(deployer.name for deployer in deployers)
        return await read_specs(side, deployers)

    monkeypatch.setattr(tree, "_read_specs", count)
    await planner.commit(make_cluster(), {MANIFEST: BLUE}, path="clusters/prod")
    assert read["web"] == 4, "on each side, once in the directory, and once as Flux renders it"


@pytest.fixture
def early_starts(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    versions: list[str] = []
    monkeypatch.setattr(ApiServers, "start_early", lambda _, version: versions.append(version))
    return versions


@pytest.fixture
def dry_runs(monkeypatch: pytest.MonkeyPatch, early_starts: list[str]) -> list[object]:
    """Turn validation on, and record the dry runs instead of starting a server."""
    recorded: list[object] = []

    async def perform_dry_run(_: object, dry_run: object) -> None:
        recorded.append(dry_run)
        raise CannotStart("it isn't installed")

    monkeypatch.setenv("FORETELL_VALIDATE_OBJECTS", "true")
    monkeypatch.setattr(
        "foretell.kubernetes.findings.validation.session.perform_dry_run", perform_dry_run
    )
    return recorded


async def plan_with_validation(planner: Planner, files: Files, edits: Files) -> None:
    """Plan a change with only the cluster's agent, which decides on the dry runs."""
    tools = replace(planner.tools, api_servers=ApiServers(planner.tools.toolchain, None))
    done = await replace(planner, tools=tools).commit(
        files, edits, path="clusters/prod", applicationRows=True
    )
    assert any(row.results[0].has_changes for row in (done, *done.applications.values()))


POLICY = write_object("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicy", {})


@pytest.mark.parametrize(
    ("kind", "edit", "others", "starts"),
    [
        ("apps/v1/Deployment", ("web:1", "web:2"), {}, False),
        ("apps/v1/Deployment", ("web:1", "web:2 "), {}, True),
        ("apps/v1/Deployment", ("web:1", ""), {}, True),
        ("apps/v1/Deployment", ("main", "Main"), {}, True),
        ("apps/v1/Deployment", ("web:1", "web:2"), {"clusters/prod/c.yaml": POLICY}, True),
        ("batch/v1/Job", ("web:1", "web:2"), {}, True),
    ],
)
async def test_the_api_server_starts_only_if_it_could_refuse_something(
    planner: Planner,
    dry_runs: list[object],
    *,
    kind: str,
    edit: tuple[str, str],
    others: dict[str, str],
    starts: bool,
) -> None:
    api, _, name = kind.rpartition("/")
    pod = {"containers": [{"name": "main", "image": "web:1"}]}
    text = write_object(api, name, {"template": {"spec": pod}})
    files = make_cluster() | others | {MANIFEST: text}
    await plan_with_validation(planner, files, {MANIFEST: text.replace(*edit)})
    assert bool(dry_runs) == starts


@pytest.mark.parametrize(
    ("kind", "edit", "starts"),
    [
        ("apps/v1/Deployment", ("80", "81"), True),
        ("apps/v1/Deployment", ("web:1", "web:2"), False),
        ("example.com/v1/Queue", ("80", "81"), False),
    ],
)
async def test_the_api_server_starts_during_the_walk_only_if_a_dry_run_follows(
    planner: Planner,
    dry_runs: list[object],
    early_starts: list[str],
    *,
    kind: str,
    edit: tuple[str, str],
    starts: bool,
) -> None:
    api, _, name = kind.rpartition("/")
    pod = {"containers": [{"name": "main", "image": "web:1", "ports": [{"containerPort": 80}]}]}
    text = write_object(api, name, {"template": {"spec": pod}})
    files = make_cluster() | {MANIFEST: text}
    await plan_with_validation(planner, files, {MANIFEST: text.replace(*edit)})
    assert bool(early_starts) == bool(dry_runs) == starts


async def test_an_object_that_two_sources_define_starts_no_api_server(
    planner: Planner, dry_runs: list[object], early_starts: list[str]
) -> None:
    role = "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: r%s}}\n"
    pod = {"containers": [{"name": "main", "image": "web:1"}]}
    workload = write_object("apps/v1", "Deployment", {"template": {"spec": pod}})
    text = f"{role % ''}---\n{workload}"
    files = make_cluster() | {"clusters/prod/r.yaml": role % ", labels: {a: b}", MANIFEST: text}
    await plan_with_validation(planner, files, {MANIFEST: text.replace("web:1", "web:2")})
    assert (early_starts, dry_runs) == ([], [])


async def test_a_dry_run_gets_only_the_part_of_a_crd_that_its_objects_reach(
    planner: Planner, dry_runs: list[object], early_starts: list[str]
) -> None:
    queue = "{apiVersion: example.com/v1, kind: Queue, metadata: {name: q}, field7: %s}"
    files = make_cluster() | {"clusters/prod/c.yaml": CRD, MANIFEST: queue % "a"}
    await plan_with_validation(planner, files, {MANIFEST: queue % "7"})
    fields = set(re.findall(r"field\d+", encode(dry_runs)))
    assert fields == {"field0", "field7"}, "the first one stays in any case"
    assert early_starts


FOR_CRDS = {"apiGroups": ["apiextensions.k8s.io"]}


def write_policy(rule: object) -> str:
    spec = {"matchConstraints": {"resourceRules": [FOR_CRDS, rule]}}
    return write_object("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicy", spec)


WIDEN = """\
patches:
  - target: {name: web}
    patch: "- {op: add, path: /spec/matchConstraints/resourceRules/0/apiGroups/-, value: apps}"
"""


def write_new_image(rule: object, patches: str = "") -> tuple[Files, Files]:
    """Return a cluster with a policy in a source of its own, and the edit of an image."""
    pod = {"containers": [{"name": "main", "image": "web:1"}]}
    text = write_object("apps/v1", "Deployment", {"template": {"spec": pod}})
    files = {
        MANIFEST: text,
        "clusters/prod/c.yaml": write_deployer("bundle", "bundle"),
        "bundle/kustomization.yaml": f"resources: [policy.yaml]\n{patches}",
        "bundle/policy.yaml": write_policy(rule),
    }
    return make_cluster() | files, {MANIFEST: text.replace("web:1", "web:2")}


@pytest.mark.parametrize(("rule", "counts"), [(FOR_CRDS, False), ({"apiGroups": ["apps"]}, True)])
async def test_a_new_image_needs_only_the_policies_that_can_read_it(
    shop: Shop, work: Work, dry_runs: list[object], *, rule: object, counts: bool
) -> None:
    shop.propose(*write_new_image(rule))

    assert (await shop.plan_on_laptop()).changes

    assert bool(dry_runs) == counts
    assert (("bundle", False) in work.builds) == counts


@pytest.mark.parametrize(
    ("rule", "patches", "counts"),
    [
        (FOR_CRDS, "", False),
        (FOR_CRDS, WIDEN, True),
        ({"apiGroups": [""]}, "", True),
        ({"apiGroups": ["*"]}, "", True),
        ({"apiGroups": ["zoo.test", None]}, "", True),  # the API server reads the core group
        ("${EXTRA_RULE}", "", True),
    ],
)
async def test_a_policy_counts_unless_it_evidently_cannot_read_an_image(
    planner: Planner,
    work: Work,
    dry_runs: list[object],
    *,
    rule: object,
    patches: str,
    counts: bool,
) -> None:
    await plan_with_validation(planner, *write_new_image(rule, patches))

    assert bool(dry_runs) == counts
    assert (("bundle", False) in work.builds) == counts


async def test_the_pinned_helm_isnt_run_to_get_its_version(
    real_tool, work: Work, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "programs" / f"helm-{read_pins()['helm'].version}" / "helm"
    path.parent.mkdir(parents=True)
    path.symlink_to(real_tool("helm4"))
    cache_entries.reseal(path)

    async with agent_tools(make_settings(cache_dir=tmp_path)) as tools:
        with monkeypatch.context() as without_helm:
            without_helm.setenv("PATH", str(tmp_path))
            helm = await get_helm(tools)

    assert not work.tools
    assert helm.version == (await inspect_helm(path)).version.partition("+")[0]
