"""A comment names the worst effect and its destination, states it truly, and states it once."""

import re
from collections.abc import Callable
from typing import Any

import pytest
import yaml

from foretell.cli import app
from tests.support.everyday.lists import write_inventory
from tests.support.everyday.manifests import config_map, workload, write
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import URL
from tests.support.everyday.sources import CHART, OVERLAY, TEMPLATE
from tests.support.git import Files


async def plan(shop: Shop, files: Files, edits: Files) -> Run:
    return await shop.plan(files, edits, "--no-validate")


async def plan_chart(shop: Shop, old: str, new: str) -> Run:
    """Plan an edit of the only template of `web`, which is deployed to dev and prod."""
    values = {f"chart/values-{stage}.yaml": f"stage: {stage}" for stage in ("dev", "prod")}
    entry = {"environments": ["dev", "prod"], "valuesFiles": ["values-{{ environment.name }}.yaml"]}
    inventory = write_inventory({"chart": entry})
    return await plan(shop, CHART | values | inventory | {TEMPLATE: old}, {TEMPLATE: new})


async def plan_manifests(shop: Shop, old: str, new: str) -> Run:
    """Like `plan_chart` without helm, for objects that are the same in both environments."""
    inventory = write_inventory({"web": {"environments": ["dev", "prod"], "prune": True}})
    return await plan(shop, inventory | {"web/a.yaml": old}, {"web/a.yaml": new})


def only_on(stage: str, text: str) -> str:
    return f'{{{{ if eq .Values.stage "{stage}" }}}}\n{text}{{{{ end }}}}\n'


def write_flux_root(root: str) -> Files:
    source = {"kind": "GitRepository", "name": "flux-system"}
    spec = {"interval": "1h", "prune": True, "path": f"./{root}", "sourceRef": source}
    names = "flux-system", "flux-system"
    return {
        f"{root}/flux-system/gotk-sync.yaml": (
            write("source.toolkit.fluxcd.io/v1", "GitRepository", *names, spec={"url": URL})
            + write("kustomize.toolkit.fluxcd.io/v1", "Kustomization", *names, spec=spec)
        )
    }


def write_argo_root(root: str, name: str = "api") -> Files:
    spec = {
        "project": "default",
        "source": {"repoURL": URL, "path": f"{root}/api"},
        "destination": {"server": "https://kubernetes.default.svc"},
    }
    return {f"{root}/apps/api.yaml": write("argoproj.io/v1alpha1", "Application", name, spec=spec)}


ROOTS: dict[str, Callable[[str], Files]] = {
    "flux": write_flux_root,
    "argo-cd": write_argo_root,
    "kustomize": lambda root: {f"{root}/kustomization.yaml": "resources: [api/api.yaml]"},
    "overlay": lambda root: {f"{root}/api/kustomization.yaml": "resources: [api.yaml]"},
    "manifests": lambda root: {},
}


@pytest.mark.parametrize("tool", ROOTS)
async def test_the_headline_tells_root_directories_apart(shop: Shop, tool: str) -> None:
    files: dict[str, Any] = {}
    for root in ("ferry-public", "ferry-crew"):
        files |= {**ROOTS[tool](root), f"{root}/api/api.yaml": workload("api")}

    run = await plan(shop, files, {"ferry-crew/api/api.yaml": workload("api", replicas=0)})

    assert "ferry-crew" in run.document["headline"]


@pytest.mark.parametrize("tool", ["flux", "argo-cd", "manifests"])
async def test_the_namespace_tells_apart_what_no_cluster_does(shop: Shop, tool: str) -> None:
    def write_stages(replicas: int) -> Files:
        text = workload("api", "till-dev") + workload("api", "till-prod", replicas)
        return {"k8s/api/api.yaml": text}

    run = await plan(shop, {**ROOTS[tool]("k8s"), **write_stages(1)}, write_stages(0))

    assert run.document["headline"].startswith("Deployment `till-prod/api`: replicas 1 → 0")


WEB = workload("web")
WORKER = workload("worker")


@pytest.mark.parametrize(
    ("new", "headline"),
    [
        (WEB + config_map("a"), "Deployment `worker` is deleted on dev and prod"),
        (
            workload("web", image="app:1.1") + only_on("dev", WORKER) + config_map("a"),
            "Deployment `worker` is deleted on prod, and Deployment `web` changes on dev and prod",
        ),
        (
            WEB + workload("worker", replicas=0),
            "Deployment `worker` is scaled to 0 on dev and prod, and ConfigMap `a` is deleted",
        ),
        ("", "3 objects of web, including Deployment `web`, are deleted on dev and prod"),
    ],
    ids=["a workload", "with an update", "stopped", "everything"],
)
async def test_the_headline_names_the_worst_loss(shop: Shop, new: str, headline: str) -> None:
    run = await plan_chart(shop, WEB + WORKER + config_map("a"), new)
    assert run.document["headline"] == headline


async def test_one_deleted_object_is_one_problem(shop: Shop) -> None:
    env = [{"configMapRef": {"name": "fares"}}]
    users = "".join(workload(name, envFrom=env) for name in "abcde")
    users += workload("f", volumeMounts=[{"name": "v", "mountPath": "/v"}])
    users += "      volumes: [{name: v, configMap: {name: fares}}]\n"

    run = await plan_manifests(shop, config_map("fares") + users, users)

    assert run.document["headline"] == "6 Deployments break on dev and prod"
    (line,) = [line for line in run.comment.splitlines() if "**Breaks**" in line]
    assert "still uses ConfigMap `fares`" in line
    assert all(f"Deployment `{name}`" in line for name in "abcdef")
    assert len(run.findings) == 12


async def test_scaling_to_zero_is_one_alert(shop: Shop) -> None:
    run = await plan_manifests(shop, WEB, workload("web", replicas=0))

    alerts = [line for line in run.comment.splitlines() if line.startswith("> - ")]
    assert alerts == ["> - **Downtime**: Deployment `web` is scaled to 0"]


async def test_a_value_with_an_effect_is_not_called_unread(shop: Shop) -> None:
    expressions = {
        "dig": '{{ dig "paint" "color" "red" .Values.AsMap }}',
        "merge": '{{ .Values | merge dict | dig "paint" "color" "red" }}',
        "table": '{{ (.Values.Table "paint").color | default "red" }}',
        "key": "{{ if hasKey .Values.paint .Values.key }}blue{{ else }}red{{ end }}",
    }
    files, edits = {}, {}
    for name, expression in expressions.items():
        template = config_map(name).replace("red", expression)
        files[f"{name}/Chart.yaml"] = f"{{apiVersion: v2, name: {name}, version: 1.0.0}}"
        files[f"{name}/values.yaml"] = "extra: false"
        files[f"{name}/templates/a.yaml"] = template + "# {{ if .Values.paint }}{{ end }}"
        files[f"{name}/values-prod.yaml"] = "key: color\npaint: {}"
        edits[f"{name}/values-prod.yaml"] = "key: color\npaint: {color: blue}"

    run = await plan(shop, files, edits)

    assert {change["name"] for change in run.changes} == set(expressions)
    assert not run.findings


async def test_objects_of_one_name_have_their_namespaces(shop: Shop) -> None:
    old = "".join(config_map("fares", namespace) for namespace in ("east", "north", "west"))

    run = await plan_manifests(shop, old, old.replace("red", "blue"))

    assert "@@ ConfigMap fares in east, north and west " in run.comment
    assert "The same in" not in run.comment


@pytest.mark.parametrize(
    ("stages", "place", "title"),
    [
        (["prod"], "in shop-prod", "shop-prod/web"),
        (["dev", "prod"], "in shop-dev and shop-prod", "web in shop-dev and shop-prod"),
        (
            ["a", "x-non-prod", "prod", "qa"],
            "in shop-prod and 3 other namespaces",
            "shop-prod/web",
        ),
    ],
)
async def test_production_is_named_if_it_is_a_namespace(
    shop: Shop, stages: list[str], place: str, title: str
) -> None:
    old = "".join(workload("web", f"shop-{stage}") for stage in stages)
    files = write_inventory({"web": ["eks-dev"]}) | {"web/a.yaml": old}

    run = await plan(shop, files, {"web/a.yaml": old.replace("app:1.0", "app:1.1")})

    assert run.document["headline"] == f"Image `app` 1.0 → 1.1 {place} on eks-dev"
    assert f"@@ Deployment {title} " in run.comment
    diff = run.comment.partition("```diff")[2]
    assert all(diff.count(f"shop-{stage}") == 1 for stage in stages)


async def test_a_diff_names_its_destination_if_others_lack_it(shop: Shop) -> None:
    old = config_map("fares") + only_on("prod", WEB)

    run = await plan_chart(shop, old, old.replace("red", "blue").replace("1.0", "1.1"))

    assert "@@ Deployment shop/web on prod · " in run.comment
    assert "@@ ConfigMap shop/fares on dev and prod · " in run.comment


def test_the_demo_explains_only_what_it_shows(shop: Shop) -> None:
    assert app.run(["demo"]) == 0

    output = shop.capsys.readouterr().out
    assert "/storefront (recreate: spec.clusterIP) on staging\n" in output
    assert "compared with 1.8.2 for Kubernetes, and with the live state for Terraform" in output


@pytest.mark.parametrize("edited", ["db.yaml", "prod/patch.yaml"])
async def test_inputs_are_shown_only_without_a_rendered_change(shop: Shop, edited: str) -> None:
    sources = [
        {"repoURL": URL, "path": "prod", "ref": "git"},
        {
            "repoURL": "https://charts.invalid",
            "chart": "db",
            "targetRevision": "1.0.0",
            "helm": {"valueFiles": ["$git/db.yaml"]},
        },
    ]
    spec = {"project": "default", "sources": sources, "destination": {"name": "in-cluster"}}
    files = {
        "argocd/web.yaml": write("argoproj.io/v1alpha1", "Application", "web", spec=spec),
        "prod/kustomization.yaml": "resources: [web.yaml, job.yaml]\npatches: [{path: patch.yaml}]",
        "prod/web.yaml": WEB,
        "prod/job.yaml": WORKER,
        "prod/patch.yaml": write("apps/v1", "Deployment", "worker", spec={"replicas": 1}),
        "db.yaml": "replicas: 1",
    }
    edits = {
        path: files[path].replace("replicas: 1", "replicas: 2") for path in (edited, "db.yaml")
    }

    run = await plan(shop, files, edits)

    (title,) = re.findall(r"@@ (\S+) ", run.comment)
    assert title == ("db.yaml" if edited == "db.yaml" else "Deployment")


async def test_the_directory_of_one_application_is_not_called_a_cluster(shop: Shop) -> None:
    files: dict[str, Any] = {}
    for name in ("till", "menu"):
        files |= {**write_argo_root(name, f"{name}-api"), f"{name}/api/a.yaml": workload(name)}

    run = await plan(shop, files, {"till/api/a.yaml": workload("till", replicas=2)})

    assert run.document["headline"] == "Deployment `shop/till`: replicas 1 → 2"


def write_flux_cluster(**specs: dict[str, str]) -> Files:
    """Return the cluster `main`, with a Kustomization for each keyword."""
    source = {"kind": "GitRepository", "name": "flux-system"}
    files = dict(write_flux_root("clusters/main"))
    for name, spec in specs.items():
        files[f"clusters/main/{name}.yaml"] = write(
            "kustomize.toolkit.fluxcd.io/v1",
            "Kustomization",
            name,
            "flux-system",
            spec={"interval": "1h", "prune": True, "sourceRef": source, **spec},
        )
    return files


def write_unreachable_release(name: str, version: str) -> str:
    source = {"kind": "HelmRepository", "name": name}
    chart = {"spec": {"chart": name, "version": version, "sourceRef": source}}
    return write(
        "source.toolkit.fluxcd.io/v1", "HelmRepository", name, spec={"url": "https://a.invalid"}
    ) + write("helm.toolkit.fluxcd.io/v2", "HelmRelease", name, spec={"chart": chart})


TWO_APPLICATIONS: Files = {
    **write_flux_cluster(apps={"path": "./apps"}),
    "apps/queue/release.yaml": write_unreachable_release("queue", "1.0.0"),
    "apps/web/web.yaml": WEB,
}
NEW_QUEUE: Files = {"apps/queue/release.yaml": write_unreachable_release("queue", "1.1.0")}


async def test_an_unknown_names_its_release_and_not_the_neighbors(shop: Shop) -> None:
    edits = {**NEW_QUEUE, "apps/web/web.yaml": workload("web", replicas=2)}

    run = await plan(shop, TWO_APPLICATIONS, edits)

    assert "**Unknown** for HelmRelease `queue`: cannot fetch" in run.comment


async def test_an_error_is_not_blamed_on_each_changed_application(shop: Shop) -> None:
    run = await plan(shop, TWO_APPLICATIONS, {**NEW_QUEUE, "apps/web/web.yaml": "kind: ["})

    assert run.document["headline"].startswith("Kustomization `apps` can't be rendered")
    assert "unknown" not in run.comment.lower()


async def test_a_deletion_names_each_copy_of_a_base_in_one_cluster(shop: Shop) -> None:
    names = ["till-a", "till-b", "till-c", "till-prod"]
    cluster = write_flux_cluster(
        **{name: {"path": "./till", "targetNamespace": name} for name in names}
    )

    run = await plan(shop, {**cluster, "till/all.yaml": WEB + WORKER}, {"till/all.yaml": WEB})

    assert run.document["headline"].startswith(
        "4 Deployments, including Deployment `till-prod/worker`,"
    )
    assert all(f"Deployment `{name}/worker`" in run.comment for name in names)


async def test_the_repository_is_not_called_a_cluster(shop: Shop) -> None:
    def write_both(color: str) -> Files:
        paths = "web/overlays/prod/config.yaml", "cleanup/config.yaml"
        return dict.fromkeys(paths, config_map("theme", color=color))

    kustomizations = "web/overlays/prod/kustomization.yaml", "cleanup/kustomization.yaml"
    files = {**write_both("red"), **dict.fromkeys(kustomizations, "resources: [config.yaml]")}

    run = await plan(shop, files, write_both("blue"))

    assert run.document["headline"].endswith(" in `overlays/prod` and `cleanup`")


async def test_a_new_container_is_one_change(shop: Shop) -> None:
    new = yaml.safe_load(WEB)
    env = [{"name": name, "value": "1"} for name in "ABCD"]
    new["spec"]["template"]["spec"]["initContainers"] = [{"name": "wait", "env": env}]

    run = await plan_manifests(shop, WEB, yaml.safe_dump(new))

    assert "gets `wait` in `initContainers`" in str(run.document)


async def test_a_manual_sync_names_the_parent_application(shop: Shop) -> None:
    def write_child(project: str) -> Files:
        (text,) = write_argo_root("child", "till").values()
        return {"k8s/api/till.yaml": str(text).replace("default\n", f"{project}\n")}

    files = {**write_argo_root("k8s", "root"), **write_child("a"), "child/api/web.yaml": WEB}

    run = await plan(shop, files, write_child("b"))

    assert "Application `shop/root` applies its changes at the next manual sync" in run.log


async def test_a_restarting_workload_is_not_counted_as_another_object(shop: Shop) -> None:
    deployment = yaml.safe_load(WEB)
    labels = deployment["spec"]["template"]["metadata"]["labels"]
    labels["helm.sh/chart"] = "web-{{ .Chart.Version }}"
    deployment["metadata"]["labels"] = dict(labels)
    chart = "apiVersion: v2\nname: web\nversion: {}"
    files = {"chart/Chart.yaml": chart.format("1.0.0"), TEMPLATE: yaml.safe_dump(deployment)}

    run = await plan(shop, files, {"chart/Chart.yaml": chart.format("1.0.1")})

    assert "In 1 object, only version labels change" in run.comment


def write_hub(**clusters: str) -> Files:
    """Return an Application with a workload for each keyword, which goes to the given cluster."""
    files = {}
    for name, cluster in clusters.items():
        source = {"repoURL": URL, "path": f"apps/{name}"}
        spec = {"project": "default", "source": source, "destination": {"name": cluster}}
        files[f"hub/{name}.yaml"] = write("argoproj.io/v1alpha1", "Application", name, spec=spec)
        files[f"apps/{name}/workload.yaml"] = workload(name)
    return files


HUB = write_hub(till="harbor", menu="airport")
LISTED_HUB = {**HUB, "lab/a.yaml": WEB, **write_inventory({"hub": ["prod"], "lab": ["lab"]})}
SCALED_TILL: Files = {"apps/till/workload.yaml": workload("till", replicas=2)}


async def test_the_headline_names_the_cluster_that_a_hub_deploys_to(shop: Shop) -> None:
    run = await plan(shop, HUB, SCALED_TILL)

    assert run.document["headline"] == "Deployment `till`: replicas 1 → 2 on harbor"


async def test_the_footer_claims_nothing_beside_an_uncovered_file(shop: Shop) -> None:
    run = await plan(shop, LISTED_HUB, {**SCALED_TILL, "deploy/values-prod.yaml": "replicas: 2"})

    assert "Not covered" in run.comment
    assert "Nothing changes" not in run.comment


async def test_the_headline_is_conditional_without_a_deployer(shop: Shop) -> None:
    path = "spare/web.yaml"

    run = await plan(shop, {**HUB, path: WEB}, {path: workload("web", replicas=2)})

    assert run.document["headline"].endswith(" (if deployed)")
    assert "Nothing changes" not in run.comment


async def test_a_broken_build_is_conditional_without_a_deployer(shop: Shop) -> None:
    files = {**HUB, "spare/kustomization.yaml": "resources: [web.yaml]", "spare/web.yaml": WEB}

    run = await plan(shop, files, {"spare/web.yaml": None})

    assert "will fail in `spare` (if deployed)" in run.document["headline"]


async def test_an_unused_file_is_not_called_a_cluster(shop: Shop) -> None:
    path = "clusters/base/web.yaml"

    run = await plan(shop, {**write_flux_cluster(), path: WEB}, {path: workload("web", replicas=2)})

    assert " on " not in run.document["headline"]
    assert "replicas 1 → 2" in run.document["headline"]


async def test_each_row_names_its_guessed_path(shop: Shop) -> None:
    def write_all(color: str) -> Files:
        return {
            "web/prod/web.yaml": workload("web", replicas=len(color)),
            **{f"{name}/config.yaml": config_map(name, color=color) for name in ("menu", "till")},
        }

    run = await plan(shop, write_all("red"), write_all("blue"))

    assert all(f"| `{path}` |" in run.comment for path in ("web/prod", "menu", "till"))


async def test_workloads_with_the_same_downtime_share_its_reason(shop: Shop) -> None:
    old = (WEB + WORKER).replace("replicas: 1", "strategy: {type: Recreate}")

    run = await plan_manifests(shop, old, old.replace("app:1.0", "app:1.1"))

    assert "`Recreate`. The same applies to Deployment `worker`" in run.comment


MAKEFILE = """\
ship:
\tkubectl create cm a --from-file rules/lunch.yaml
\tkubectl create cm b --from-file rules/supper.yaml
lint:
\tyamllint menu/rules/linted.yaml
apply:
\tkubectl apply -f k8s/*.yaml
check:
\thelm lint
run:
\tgo run . rules/local.yaml
"""


async def test_yaml_that_a_script_may_deploy_is_not_reported_as_unchanged(shop: Shop) -> None:
    inputs = ["local/rules/supper.yaml", "menu/helm/brunch.yaml", "menu/rules/lunch.yaml"]
    others = ["helm/lintconf.yaml", "menu/rules/linted.yaml", "menu/rules/local.yaml"]
    files = {**HUB, "local/compose.yaml": "", "Makefile": MAKEFILE}
    paths = inputs + others

    run = await plan(shop, files | dict.fromkeys(paths, "soup: 1"), dict.fromkeys(paths, "soup: 2"))

    assert sorted(run.uncovered_paths) == inputs
    assert "no plan covers" in run.document["headline"]


@pytest.mark.parametrize(("key", "is_unread"), [("size", False), ("depth", True)])
async def test_a_value_that_changes_a_child_application_is_read(
    shop: Shop, key: str, is_unread: bool
) -> None:
    def application(name: str, path: str, namespace: str) -> str:
        destination = {"name": "in-cluster", "namespace": namespace}
        source = {"repoURL": URL, "path": path, "helm": {"valueFiles": ["/live.yaml"]}}
        spec = {"project": "default", "source": source, "destination": destination}
        return write("argoproj.io/v1alpha1", "Application", name, spec=spec)

    files = CHART | {
        "argocd/root.yaml": application("root", "parent", "shop"),
        "parent/Chart.yaml": "{apiVersion: v2, name: parent, version: 1.0.0}",
        "parent/values.yaml": "pool: {zone: a}",
        "parent/templates/a.yaml": application("web", "chart", '{{ dig "size" "s" .Values.pool }}'),
        "live.yaml": "pool: {zone: b}",
    }

    run = await plan(shop, files, {"live.yaml": f"pool: {{zone: b, {key}: large}}"})

    assert ("parent doesn't read" in run.comment) == is_unread


async def test_a_wildcard_in_ci_only_may_match_a_file(shop: Shop) -> None:
    script = "deploy:\n  script:\n  - helm upgrade db repo/db -f zones/$ZONE.yaml"
    files = OVERLAY | {".gitlab-ci.yml": script, "zones/north.yaml": "size: 1"}
    run = await plan(shop, files, {"zones/north.yaml": "size: 2"})
    assert "your CI may pass it to helm" in run.comment


async def test_accounts_of_one_name_are_shown_with_their_namespaces(shop: Shop) -> None:
    binding = write(
        "rbac.authorization.k8s.io/v1",
        "RoleBinding",
        "reader",
        roleRef={"kind": "ClusterRole", "name": "view"},
        subjects=[{"kind": "ServiceAccount", "name": "default", "namespace": "shop"}],
    )
    files = {"k8s/binding.yaml": binding, "k8s/web.yaml": workload("web")}

    run = await plan(shop, files, {"k8s/web.yaml": workload("web", "store")})

    assert "in Namespace `store`, but RoleBinding" in run.comment
    assert "to ServiceAccount `default` in Namespace `shop`" in run.comment


async def test_a_new_target_that_fails_shows_only_its_files(shop: Shop) -> None:
    overlay = {"db/prod/kustomization.yaml": "resources: [https://files.invalid/db.yaml]"}
    run = await plan(shop, OVERLAY, overlay)
    assert "kustomization.yaml (changed input)" in run.comment
    assert "the agent's config (" not in run.comment


@pytest.mark.parametrize(
    ("old", "new", "is_unknown"),
    [
        ("10m", "20m", False),
        ("charts.invalid", "other.invalid", True),
        ("vault-a", "vault-b", True),
    ],
)
async def test_a_release_without_its_secret_ignores_the_interval_of_its_repository(
    shop: Shop, old: str, new: str, is_unknown: bool
) -> None:
    source = {"kind": "HelmRepository", "name": "charts"}
    release = {
        "chart": {"spec": {"chart": "db", "version": "1.0.0", "sourceRef": source}},
        "valuesFrom": [{"kind": "Secret", "name": name} for name in ("login", "manual")],
    }
    repository = {"interval": "10m", "url": "https://charts.invalid"}
    secret = {"dataFrom": [{"extract": {"key": "vault-a"}}]}
    text = (
        write("helm.toolkit.fluxcd.io/v2", "HelmRelease", "db", spec=release)
        + write("source.toolkit.fluxcd.io/v1", "HelmRepository", "charts", spec=repository)
        + write("external-secrets.io/v1", "ExternalSecret", "login", spec=secret)
    )
    files = {**write_flux_root("live"), "live/db.yaml": text}

    run = await plan(shop, files, {"live/db.yaml": text.replace(old, new)})

    assert ("**Unknown**" in run.comment) == is_unknown


async def test_the_releases_that_ci_installs_are_not_counted_as_clusters(shop: Shop) -> None:
    stages = {"a": "dev", "b": "qa", "c": "uat", "d": "prod", "e": "prod"}
    commands = "".join(
        f"\thelm upgrade {name} chart -n {stage} -f {name}.yaml\n" for name, stage in stages.items()
    )
    values = {f"{name}.yaml": f"feed: {name}" for name in stages}
    files = {**CHART, **values, TEMPLATE: WEB, "Makefile": f"deploy:\n{commands}"}

    run = await plan(shop, files, {TEMPLATE: workload("web", replicas=2)})

    assert run.document["headline"].endswith(" sets of values")


async def test_a_move_from_the_hub_is_not_placed_on_one_cluster(shop: Shop) -> None:
    run = await plan(shop, write_hub(till="in-cluster"), write_hub(till="harbor"))

    assert "**Note**: Deployment `shop/till` stays" in run.comment


async def test_values_that_a_helmfile_variable_may_select_are_not_unchanged(shop: Shop) -> None:
    release = '- name: web\n  chart: ./chart\n  values:\n  - {{ env "A" | default "a.yaml" }}'
    files = {"helmfile.yaml.gotmpl": f"releases:\n{release}", "a.yaml": "", "b.yaml": "tag: old"}

    run = await plan(shop, CHART | files, {"b.yaml": "tag: new"})

    assert "no plan covers `b.yaml`" in run.document["headline"]


async def test_an_application_is_not_named_as_a_cluster_beside_a_guessed_path(shop: Shop) -> None:
    path = "spare/web.yaml"
    files = {**write_hub(till="in-cluster", menu="in-cluster"), path: WEB}

    run = await plan(shop, files, {**SCALED_TILL, path: workload("web", replicas=2)})

    assert "till" in run.document["headline"]
    assert " on " not in run.document["headline"]


async def test_objects_that_are_named_after_their_environment_are_one(shop: Shop) -> None:
    def write_tram(**container: Any) -> str:
        text = workload("NAME", **container).replace("replicas: 1", "strategy: {type: Recreate}")
        return text.replace("name: app", "name: NAME").replace("NAME", "tram-{{ .Values.stage }}")

    run = await plan_chart(shop, write_tram(), write_tram(env=[{"name": "BELL", "value": "on"}]))

    assert run.document["headline"] == "Deployment `tram-<env>` changes on dev and prod"
    assert run.comment.count("**Downtime**: Deployment `tram-<env>` is down") == 1
    assert run.comment.count("name: BELL") == 1
    assert "tram-dev" not in run.comment
    assert "tram-prod" not in run.comment


async def test_a_problem_of_one_environment_keeps_the_real_name(shop: Shop) -> None:
    name = "tram-{{ .Values.stage }}"
    old = config_map(name) + only_on("prod", workload(name))

    run = await plan_chart(shop, old, config_map(name, color="blue"))

    assert "**Deletes** on prod: Deployment `tram-prod`" in run.comment
    assert "@@ ConfigMap tram-<env> on dev and prod" in run.comment


async def test_names_that_all_environments_have_are_no_pattern(shop: Shop) -> None:
    old = config_map("tram-dev") + config_map("tram-prod")

    run = await plan_manifests(shop, old, old.replace("red", "blue"))

    assert "<env>" not in run.comment


async def test_a_new_object_is_not_said_to_change(shop: Shop) -> None:
    run = await plan_manifests(shop, WEB, workload("web", replicas=2) + config_map("flags"))

    assert run.document["headline"] == (
        "Deployment `web` changes, and ConfigMap `flags` is added on dev and prod"
    )
