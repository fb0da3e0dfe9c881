"""A comment claims only what the rendered objects prove, and says it once."""

import pytest

from tests.support.everyday.lists import write_inventory
from tests.support.everyday.manifests import config_map, workload, write
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import URL
from tests.support.everyday.sources import CHART, TEMPLATE
from tests.support.git import Files

ROOT = "clusters/prod/apps.yaml"
READS_FLAGS = {"envFrom": [{"configMapRef": {"name": "flags"}}]}


def cluster(*directories: str) -> dict[str, str]:
    """Return a listed cluster with a Flux Kustomization for each directory."""
    source = {"url": URL, "interval": "1m", "ref": {"branch": "main"}}
    text = write("source.toolkit.fluxcd.io/v1", "GitRepository", "own", "flux", spec=source)
    for name in directories:
        reference = {"kind": "GitRepository", "name": "own"}
        spec = {"path": name, "prune": True, "interval": "1m", "sourceRef": reference}
        text += write("kustomize.toolkit.fluxcd.io/v1", "Kustomization", name, "flux", spec=spec)
    return write_inventory({"clusters/prod": ["prod"]}) | {ROOT: text}


async def plan(shop: Shop, files: Files, edits: Files) -> Run:
    return await shop.plan(files, edits, "--no-validate")


async def test_the_headline_names_the_object_that_breaks(shop: Shop) -> None:
    files = cluster("settings", "web", "blog") | {
        "settings/all.yaml": config_map("flags") + config_map("other"),
        "web/web.yaml": workload("server", "shop", 1, **READS_FLAGS),
        "blog/blog.yaml": workload("blog"),
    }
    run = await plan(shop, files, {"settings/all.yaml": config_map("other")})
    assert run.document["headline"] == "Deployment `server` breaks on prod"


async def test_copies_in_two_namespaces_are_two_objects(shop: Shop) -> None:
    def deploy(image: str) -> dict[str, str]:
        return {f"{name}/a.yaml": workload("web", name, image=image) for name in ("eu", "us")}

    run = await plan(shop, cluster("eu", "us") | deploy("app:1.0"), deploy("app:1.1"))
    assert "@@ Deployment web in eu and us " in run.comment


async def test_a_duplicate_has_one_line(shop: Shop) -> None:
    twice = config_map("flags", color="blue") + config_map("flags")
    run = await plan(shop, CHART | {TEMPLATE: config_map("flags")}, {TEMPLATE: twice})
    assert run.comment.count("> - **") == 1
    assert run.risk == "unknown"


async def test_a_path_is_not_taken_for_an_object(shop: Shop) -> None:
    files = {"Charts/web/a.yaml": config_map("flags"), "Charts/web/values.yaml": "\0GITCRYPT\0x"}
    files |= write_inventory({"Charts/web": ["prod"]})
    run = await plan(shop, files, {"Charts/web/values.yaml": "\0GITCRYPT\0y"})
    assert "Charts/web/values.yaml is encrypted" in run.comment


async def test_removing_the_roots_does_not_claim_that_everything_is_deleted(shop: Shop) -> None:
    spec = {
        "project": "default",
        "source": {"repoURL": URL, "path": "web"},
        "destination": {"name": "in-cluster", "namespace": "shop"},
    }
    root = write("argoproj.io/v1alpha1", "Application", "web", "argocd", spec=spec)
    root += config_map("settings")
    run = await plan(shop, {ROOT: root, "web/web.yaml": workload("web")}, {ROOT: None})
    assert "Deployment `web` stays" in run.comment
    assert "everything is deleted" not in run.comment


async def test_releases_that_differ_by_their_environment_share_a_version(shop: Shop) -> None:
    stages = ["dev", "test", "prod"]
    entry = {"environments": stages, "releaseName": "{{ environment.name }}-web"}
    old = workload("NAME").replace("NAME", "{{ .Release.Name }}")
    files = CHART | write_inventory({"chart": entry}) | {TEMPLATE: old}
    run = await plan(shop, files, {TEMPLATE: old.replace("app:1.0", "app:1.1")})
    assert run.document["headline"] == "Image `app` 1.0 → 1.1 on dev, test and prod"
    assert "@@ Deployment <env>-web · " in run.comment


async def test_paths_with_one_label_are_one_cluster(shop: Shop) -> None:
    def deploy(color: str) -> dict[str, str]:
        return {f"core/overlays/prod/{n}/a.yaml": config_map("flags", n, color) for n in "abcd"}

    files = write_inventory({"core/overlays/prod/*": ["prod"]}) | deploy("red")
    run = await plan(shop, files, deploy("blue"))
    assert len(run.changes) == 4
    assert "clusters" not in run.comment


async def test_equally_named_overlays_are_counted_separately(shop: Shop) -> None:
    paths = [f"web/overlays/{name}" for name in ("dev", "qa", "staging", "prod")]
    paths.append("blog/overlays/prod")
    files = {f"{path}/kustomization.yaml": "resources: [a.yaml]" for path in paths}
    files |= {f"{path}/a.yaml": config_map("flags") for path in paths}
    edits = {f"{path}/a.yaml": config_map("flags", color="blue") for path in paths}
    assert "5 paths" in (await plan(shop, files, edits)).comment


@pytest.mark.parametrize(("new", "is_reencrypted"), [("xy", True), ("xb", False)])
async def test_new_ciphertexts_are_not_called_new_values(
    shop: Shop, new: str, is_reencrypted: bool
) -> None:
    def encrypt(user: str, host: str) -> dict[str, str]:
        data = {"user": f"ENC[AES256_GCM,data:{user}]", "host": f"ENC[AES256_GCM,data:{host}]"}
        return {"web/a.yaml": write("v1", "Secret", "db", stringData=data, sops={"mac": user})}

    run = await plan(shop, write_inventory({"web": ["prod"]}) | encrypt("a", "b"), encrypt(*new))
    assert run.risk == "review"
    assert ("re-encrypted" in run.comment) is is_reencrypted


@pytest.mark.parametrize("namespace", ["shop", "{{ environment.name }}"])
async def test_a_checksum_is_shown_only_if_all_targets_have_it(shop: Shop, namespace: str) -> None:
    checksum = "{{ print .Release.Namespace .Values.extra | sha256sum }}"
    annotations = f"      annotations:\n        checksum/config: {checksum}\n      labels:"
    files = CHART | {TEMPLATE: workload("web").replace("      labels:", annotations)}
    files |= write_inventory({"chart": {"environments": ["dev", "prod"], "namespace": namespace}})
    run = await plan(shop, files, {"chart/values.yaml": "extra: true"})
    assert ("checksum/config: (varies)" in run.comment) is (namespace != "shop")


async def test_the_placeholder_behind_a_failed_render_is_named(shop: Shop) -> None:
    files = CHART | {"chart/values-prod.yaml": ""}  # a listed chart gets no such placeholder
    run = await plan(shop, files, {TEMPLATE: config_map("web", color="{{ .Values.theme.color }}")})
    assert run.risk == "blocked"
    assert "lack theme.color, so the plan uses a placeholder" in run.comment


@pytest.mark.parametrize(("content", "risk"), [("\0GITCRYPT\0x", "unknown"), ("\0x", "blocked")])
async def test_an_encrypted_file_is_no_error_of_its_chart(
    shop: Shop, content: str, risk: str
) -> None:
    files = CHART | write_inventory({"chart": ["prod"]}) | {"chart/ca.crt": content}
    run = await plan(shop, files, {TEMPLATE: config_map("web", color='{{ .Files.Get "ca.crt" }}')})
    assert run.risk == risk


async def test_the_diffs_of_an_unknown_target_get_no_other_destination(shop: Shop) -> None:
    files = write_inventory({"web/dev": ["dev"], "web/prod": ["prod"]}) | {
        "web/dev/a.yaml": config_map("web"),
        "web/prod/kustomization.yaml": "resources: [a.yaml]",
        "web/prod/a.yaml": config_map("web"),
    }
    edits = {
        "web/dev/a.yaml": config_map("web", color="blue"),
        "web/prod/kustomization.yaml": "resources: [missing.yaml]",
    }
    run = await plan(shop, files, edits)
    assert "@@ ConfigMap shop/web on dev " in run.comment


async def test_a_root_may_deploy_a_crd_with_its_objects(shop: Shop) -> None:
    definition = {"group": "zoo.io", "names": {"kind": "Cage"}, "scope": "Namespaced"}
    crd = write(
        "apiextensions.k8s.io/v1", "CustomResourceDefinition", "cages.zoo.io", spec=definition
    )
    files = cluster("root")
    files[ROOT] = files[ROOT].replace("path: root", "path: clusters/prod")
    edit = files[ROOT].replace("1m", "2m") + crd + write("zoo.io/v1", "Cage", "lions")
    run = await plan(shop, files, {ROOT: edit})
    assert "Cage" in run.comment
    assert "wrong-order" not in {finding["check"] for finding in run.findings}


async def test_omitted_diffs_are_counted_by_object(shop: Shop) -> None:
    def deploy(version: int) -> dict[str, str]:
        names = [(f"{copy}{number}", number) for number in range(60) for copy in "ab"]
        maps = (config_map(name, color=f"{version} and {number} " * 90) for name, number in names)
        return {"web/a.yaml": "".join(maps)}

    run = await plan(shop, write_inventory({"web": ["prod"]}) | deploy(1), deploy(2))
    shown = run.comment.count("The same in")
    assert f"{120 - 2 * shown} diffs left out" in run.comment


async def test_a_random_field_does_not_make_an_application_change(shop: Shop) -> None:
    entry = {"environments": ["prod"], "valuesFiles": ["/shared.yaml"]}
    files = write_inventory({"web": entry, "blog": entry}) | {"shared.yaml": "color: red"}
    for name, color in (("web", "{{ .Values.color }}"), ("blog", "{{ randAlphaNum 9 }}")):
        files[f"{name}/Chart.yaml"] = f"{{apiVersion: v2, name: {name}, version: 1.0.0}}"
        files[f"{name}/templates/a.yaml"] = config_map(name, color=color)
    run = await plan(shop, files, {"shared.yaml": "color: blue"})
    assert run.document["headline"].startswith("ConfigMap `web`: color red → blue")


@pytest.mark.parametrize("image", ["app:1.0", "app:1.1"])
async def test_a_restart_by_another_listed_path_counts(shop: Shop, image: str) -> None:
    files = write_inventory({"settings": ["prod"], "web": ["prod"]}) | {
        "settings/a.yaml": config_map("flags"),
        "web/a.yaml": workload("web", "shop", 1, **READS_FLAGS),
    }
    edits = {
        "settings/a.yaml": config_map("flags", color="blue"),
        "web/a.yaml": workload("web", "shop", 2, image=image, **READS_FLAGS),
    }
    run = await plan(shop, files, edits)
    assert ("nothing restarts" in run.comment) is (image == "app:1.0")


async def test_a_values_file_with_a_computed_name_is_not_dismissed(shop: Shop) -> None:
    files = {f"apps/{path}": text for path, text in CHART.items()} | {
        "apps/Makefile": "deploy-%:\n\thelm upgrade -f $(stage).yaml $(*) $(*) --install\n",
        "apps/north.yaml": "color: red",
    }
    run = await plan(shop, files, {"apps/north.yaml": "color: blue"})
    assert run.uncovered_paths == ["apps/north.yaml"]


async def test_a_hunk_has_the_whole_path_of_a_nested_pod(shop: Shop) -> None:
    pod = {"containers": [{"name": "app", "image": "app:1.0"}]}
    spec = {"jobTemplate": {"spec": {"template": {"spec": pod}}}}
    old = write("batch/v1", "CronJob", "backup", spec=spec)
    files = cluster("jobs") | {"jobs/backup.yaml": old}
    run = await plan(shop, files, {"jobs/backup.yaml": old.replace("1.0", "1.1")})
    assert " · spec.jobTemplate.spec.template.spec.containers[app] @@" in run.comment


async def test_a_diff_with_a_placeholder_for_a_missing_file_says_so(shop: Shop) -> None:
    old = "configMapGenerator: [{name: flags, namespace: shop, files: [color=red.txt]}]"
    files = cluster("web") | {"web/kustomization.yaml": old, "web/red.txt": "red"}
    run = await plan(shop, files, {"web/kustomization.yaml": old.replace("red", "typo")})
    assert "web/typo.txt doesn't exist" in run.comment
    assert "web/typo.txt isn't in git, so the plan uses a placeholder" in run.comment
