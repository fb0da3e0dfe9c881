"""A comment leads with the edit, and claims nothing about files that no target has read."""

import json
import re
from typing import Any

import pytest
import yaml

from foretell.frozen import replace
from tests.support.canary import assert_absent
from tests.support.everyday.lists import freeze, write_deployment, write_inventory, write_manifest
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import URL
from tests.support.everyday.sources import CHART, TEMPLATE


def write_settings(name: str = "settings", namespace: str = "shop", color: str = "red") -> str:
    return write_manifest("v1", "ConfigMap", name, namespace, data={"color": color})


def get_headline(run: Run) -> str:
    return run.comment.partition("### Foretell: ")[2].partition("\n")[0]


CANARY = "canary-7Hq2vXw9"
CLUSTERS = {f"{name}/settings.yaml": write_settings() for name in ("dev", "prod")}
PATHS = {"dev": ["dev"], "prod": ["prod"]}
LISTED = CLUSTERS | write_inventory(PATHS)
EDIT = {"dev/settings.yaml": write_settings(color="blue")}


@pytest.mark.parametrize("files", [CLUSTERS, LISTED], ids=["guessed", "listed"])
@pytest.mark.parametrize(
    "paths",
    [  # the footer names at most three files
        ["ship/switches/prod.json", "switches/prod.env", "switches/prod.yaml"],
        [".github/deploy/prod.yaml", "proxy/nginx.conf", "src/config/prod.yaml"],
    ],
    ids=["switches", "other directories"],
)
async def test_unread_data_files_alone_are_named(
    shop: Shop, files: dict[str, str], paths: list[str]
) -> None:
    run = await shop.plan(files | dict.fromkeys(paths, "a: 1\n"), dict.fromkeys(paths, "a: 2\n"))

    assert (run.code, run.risk, get_headline(run)) == (0, "review", "No rendered changes")
    assert f"<sub>Not read by any target: `{'`, `'.join(paths)}` · " in run.comment


async def test_an_unread_data_file_is_named_beside_a_change(shop: Shop) -> None:
    run = await shop.plan(LISTED, EDIT | {"switches/prod.yaml": "a: 2\n"})

    assert "<sub>Not read by any target: `switches/prod.yaml` · " in run.comment


async def test_other_unread_files_are_not_named(shop: Shop) -> None:
    files = CLUSTERS | write_inventory(PATHS, exclude=["old"]) | {"local/compose.yaml": "a: 1\n"}
    paths = [
        "old/prod.yaml",
        "old/prod.json",
        "docs/menu.txt",
        ".github/labels.yaml",
        "local/app.js",
    ]
    script = {"bin/lint": "#!/bin/sh\nyamllint .\n"}

    run = await shop.plan(files, EDIT | dict.fromkeys(paths, "a: 2\n") | script)

    assert "<sub>Nothing changes on prod · " in run.comment
    assert "Not read by any target" not in run.comment


async def test_a_data_file_that_a_target_reads_is_not_named(shop: Shop) -> None:
    generator = "configMapGenerator: [{name: proxy, files: [nginx.conf]}]\n"
    files = LISTED | {"dev/kustomization.yaml": generator, "dev/nginx.conf": "a"}

    run = await shop.plan(files, {"dev/nginx.conf": "b"})

    assert "<sub>Nothing changes on prod · " in run.comment


@pytest.mark.parametrize("names", [["web"], ["web", "api"]])
async def test_excluded_input_alone_gets_a_comment(shop: Shop, names: list[str]) -> None:
    inventory = {
        "discovery": {"exclude": ["infra"]},
        "jobAgents": [{"name": "files", "type": "manifests", "config": {"path": "prod"}}],
        "environments": [{"name": "prod"}],
        "resources": [{"identifier": "eu"}],
        "deployments": [{"name": name} for name in names],
    }
    files = CLUSTERS | {"foretell.yaml": yaml.safe_dump(inventory), "infra/main.tf": "# a"}

    run = await shop.plan(files, {"infra/main.tf": 'locals { key = "b" }'})

    assert len(run.plans) == len(names)
    assert "Excluded, and not planned: `infra/main.tf`" in run.comment


@pytest.mark.parametrize(
    ("namespace", "cleared"),
    [("shop", "dev and prod"), ("shop-prod", "dev"), ("shop-production", "dev")],
)
async def test_the_footer_does_not_clear_the_place_that_a_changed_namespace_names(
    shop: Shop, namespace: str, cleared: str
) -> None:
    files = CLUSTERS | write_inventory(PATHS | {"hub": ["hub"]})
    old, new = (write_settings(namespace=namespace, color=color) for color in ("red", "blue"))

    run = await shop.plan(files | {"hub/a.yaml": old}, {"hub/a.yaml": new})

    assert f"<sub>Nothing changes on {cleared} · " in run.comment


async def test_the_footer_does_not_clear_the_place_of_a_new_namespace(shop: Shop) -> None:
    files = CLUSTERS | write_inventory(PATHS | {"hub": ["hub"]}) | {"hub/a.yaml": write_settings()}

    run = await shop.plan(files, {"hub/b.yaml": write_manifest("v1", "Namespace", "shop-prod")})

    assert "<sub>Nothing changes on dev · " in run.comment


def write_generators(level: str = "info", password: str = "one") -> str:
    return json.dumps(
        {
            "resources": ["web.yaml"],
            "configMapGenerator": [
                {"name": "flags", "literals": [f"LEVEL={level}"]},
                {"name": "other", "literals": [f"OTHER={level}"]},
            ],
            "secretGenerator": [{"name": "login", "literals": [f"password={CANARY}{password}"]}],
        }
    )


def write_reader(config_map: str = "flags", **container: Any) -> str:
    sources = [
        {"configMapRef": {"name": config_map, "optional": True}},
        {"secretRef": {"name": "login"}},
    ]
    return write_deployment(envFrom=sources, **container)


def write_overlay(name: str) -> str:
    generator = {"name": "flags", "behavior": "merge", "literals": [f"STAGE={name}"]}
    return json.dumps({"resources": ["../base"], "configMapGenerator": [generator]})


GENERATED = {
    "base/kustomization.yaml": write_generators(),
    "base/web.yaml": write_reader(),
    **{f"{name}/kustomization.yaml": write_overlay(name) for name in PATHS},
    **write_inventory(PATHS),
}
NEW_LEVEL = {"base/kustomization.yaml": write_generators("debug")}
FOLDED = "In 1 object, only references or checksums change"
HASH = re.compile(r"(?m)^[-+|#].*-[2456789bcdfghkmt]{10}\b")


async def test_a_regenerated_object_is_one_modified_object(shop: Shop) -> None:
    run = await shop.plan(GENERATED, NEW_LEVEL)

    assert get_headline(run) == "ConfigMap `flags` and ConfigMap `other` change on dev and prod"
    assert "@@ ConfigMap flags · data @@" in run.comment
    assert "-  LEVEL: info\n+  LEVEL: debug" in run.comment
    assert FOLDED in run.comment
    assert not HASH.search(run.comment)
    assert {change["action"] for change in run.changes} == {"add", "delete", "modify"}


async def test_an_edit_beside_a_renamed_reference_is_shown_alone(shop: Shop) -> None:
    run = await shop.plan(GENERATED, NEW_LEVEL | {"base/web.yaml": write_reader(image="web:2.0.0")})

    assert "+        image: web:2.0.0" in run.comment
    assert FOLDED not in run.comment
    assert not HASH.search(run.comment)


async def test_a_regenerated_secret_stays_masked_and_its_list_element_follows(shop: Shop) -> None:
    reader = yaml.safe_load(write_reader())
    reader["spec"]["template"]["spec"]["imagePullSecrets"] = [{"name": "login"}]
    files = GENERATED | {"base/web.yaml": json.dumps(reader)}

    run = await shop.plan(files, {"base/kustomization.yaml": write_generators(password="two")})

    assert get_headline(run) == "Secret `login` changes on dev and prod"
    assert FOLDED in run.comment
    assert "+  password: (sensitive value, changed)" in run.comment
    assert_absent(CANARY, run.text)


async def test_a_reference_to_another_object_does_not_follow(shop: Shop) -> None:
    run = await shop.plan(GENERATED, NEW_LEVEL | {"base/web.yaml": write_reader("other")})

    assert re.search(r"\n- +name: flags\n\+ +name: other\n", run.comment)
    assert FOLDED not in run.comment


async def test_a_new_reference_is_spelled_like_the_others(shop: Shop) -> None:
    def read_keys(*keys: str) -> dict[str, str]:
        env = [
            {"name": key, "valueFrom": {"configMapKeyRef": {"name": "flags", "key": key}}}
            for key in keys
        ]
        return {"base/web.yaml": write_deployment(env=env)}

    files = GENERATED | read_keys("LEVEL")

    run = await shop.plan(files, NEW_LEVEL | read_keys("LEVEL", "STAGE"), "--no-validate")

    assert run.comment.count("@@ Deployment web") == 1
    assert re.search(r"\n\+ +name: flags\n", run.comment)
    assert not HASH.search(run.comment)


async def test_a_reference_that_loses_its_hash_is_shown_with_it(shop: Shop) -> None:
    def write_files(level: str, name: str) -> dict[str, str]:
        reader = write_deployment(env=[{"name": "MAP", "value": name}])
        return {"base/kustomization.yaml": write_generators(level), "base/web.yaml": reader}

    branches = shop.propose(GENERATED, NEW_LEVEL)
    first = await shop.plan_pull_request(branches, "--no-validate")
    names = (change["name"] for change in first.changes if change["action"] == "add")
    hashed = next(name for name in names if name.startswith("other-"))
    second = replace(shop, directory=shop.directory / "second")

    run = await second.plan(
        GENERATED | write_files("info", "other"), write_files("debug", hashed), "--no-validate"
    )

    assert re.search(rf"\n- +value: other\n\+ +value: {hashed}\n", run.comment)


async def test_nothing_is_folded_on_a_target_that_a_rule_denies(shop: Shop) -> None:
    run = await shop.plan(GENERATED | write_inventory(PATHS, freeze("prod")), NEW_LEVEL)

    assert "@@ Deployment web on prod" in run.comment
    assert "- Deployment `web` on dev\n" in run.comment


def write_with_checksums(checksums: str, **container: Any) -> str:
    deployment = yaml.safe_load(write_deployment(**container))
    annotations = {f"checksum/{index}": digit * 64 for index, digit in enumerate(checksums)}
    deployment["spec"]["template"]["metadata"]["annotations"] = annotations
    return json.dumps(deployment)


@pytest.mark.parametrize(
    ("used", "checksums", "is_folded"),
    [("settings", "cb", True), ("other", "cb", False), ("settings", "cd", False)],
    ids=["used", "unused", "unexplained"],
)
async def test_a_checksum_follows_only_from_a_changed_object_that_is_used(
    shop: Shop, used: str, checksums: str, is_folded: bool
) -> None:
    sources = [{"configMapRef": {"name": used}}]
    old = write_with_checksums("ab", envFrom=sources) + "\n---\n" + write_settings(namespace="")
    new = write_with_checksums(checksums, envFrom=sources) + "\n---\n"
    new += write_settings(namespace="", color="blue")

    run = await shop.plan(LISTED | {"dev/web.yaml": old}, {"dev/web.yaml": new})

    assert (FOLDED in run.comment) == is_folded
    assert ("+        checksum/0: " in run.comment) != is_folded


async def test_the_checksums_of_many_changed_objects_are_folded(shop: Shop) -> None:
    names = [f"settings-{index}" for index in range(5)]
    sources = [{"configMapRef": {"name": name}} for name in names]

    def write_objects(checksums: str, color: str) -> dict[str, str]:
        files = {f"dev/{name}.yaml": write_settings(name, "", color) for name in names}
        return files | {"dev/web.yaml": write_with_checksums(checksums, envFrom=sources)}

    run = await shop.plan(LISTED | write_objects("12345", "red"), write_objects("abcde", "blue"))

    assert get_headline(run) == "5 ConfigMaps of shop change `color` on dev"
    assert FOLDED in run.comment


async def test_a_headline_does_not_misquote_a_value_with_a_backtick(shop: Shop) -> None:
    run = await shop.plan(LISTED, {"dev/settings.yaml": write_settings(color="Host(`a`)")})

    assert get_headline(run) == "ConfigMap `settings` changes on dev"
    assert "+  color: Host(`a`)" in run.comment


def list_alerts(run: Run) -> list[str]:
    return [line for line in run.comment.splitlines() if line.startswith("> - ")]


def write_helmfile(*names: str, **options: Any) -> dict[str, str]:
    releases = [{"name": name, "chart": "./chart", "namespace": name, **options} for name in names]
    environments = "environments:\n  dev: {}\n  prod: {}"
    return {
        "helmfile.yaml.gotmpl": f"{environments}\n---\n{yaml.safe_dump({'releases': releases})}",
        **write_inventory({"helmfile.yaml.gotmpl": ["dev", "prod"]}),
    }


RELEASES = ("bus", "ferry", "taxi", "tram")
LISTED_RELEASES = write_inventory(
    {"chart": {"environments": ["dev", "prod"], "releases": {name: {} for name in RELEASES}}}
)


@pytest.mark.parametrize(
    "files", [LISTED_RELEASES, write_helmfile(*RELEASES)], ids=["listed", "helmfile"]
)
async def test_one_error_in_several_releases_is_one_alert(
    shop: Shop, files: dict[str, str]
) -> None:
    old = write_settings("{{ .Release.Name }}")
    new = old + '{{ fail (print .Release.Name " is closed") }}'

    run = await shop.plan(CHART | files | {TEMPLATE: old}, {TEMPLATE: new})

    (alert,) = list_alerts(run)
    assert run.code == 1
    assert "can't be rendered on dev and prod" in get_headline(run)
    assert alert.startswith("> - **Error**")
    assert all(name in alert for name in RELEASES)
    assert re.search(r"templates/\w+.yaml:5:\d+\): &lt;release&gt; is closed$", alert)


async def test_an_old_error_is_its_last_cause(shop: Shop) -> None:
    values = 'ini: {{ readFile (printf "conf/%s.ini" .Environment.Name) }}\nsize: '
    files = CHART | write_helmfile("bus", values=["values.gotmpl"]) | {TEMPLATE: write_settings()}

    run = await shop.plan(files | {"values.gotmpl": values + "1"}, {"values.gotmpl": values + "2"})

    assert list_alerts(run) == [
        "> - **Unknown** on dev and prod: rendering fails with or without this change: "
        "open conf/&lt;env&gt;.ini: no such file or directory"
    ]


CLAIM = write_manifest("v1", "PersistentVolumeClaim", "data", spec={})
DEAD = {
    "old/kustomization.yaml": "resources: [all.yaml]",
    "old/all.yaml": "---\n".join([write_manifest("v1", "Namespace", "old"), CLAIM]),
}


@pytest.mark.parametrize(
    ("edits", "headline"),
    [
        ({}, "Can't tell: no plan covers 2 changed files in `old`"),
        (EDIT, "ConfigMap `settings`: color red → blue on dev (partly unknown)"),
    ],
    ids=["alone", "beside an edit"],
)
async def test_the_deletions_of_an_unlisted_path_do_not_lead(
    shop: Shop, edits: dict[str, str], headline: str
) -> None:
    run = await shop.plan(LISTED | DEAD, {**edits, **dict.fromkeys(DEAD)})

    assert get_headline(run) == headline
    assert "> - **Loses data** in `old`, if it's deployed: " in run.comment
    assert "> - **Deletes** in `old`, if it's deployed: Namespace `old`" in run.comment
    assert "on its own" not in run.comment


OVERLAYS = {
    "base/kustomization.yaml": "resources: [settings.yaml]",
    "base/settings.yaml": write_settings(),
    **{f"zones/{name}/kustomization.yaml": "resources: [../../base]" for name in RELEASES},
}


async def test_the_fallbacks_share_one_line(shop: Shop) -> None:
    source = {"repoURL": URL, "path": "dev"}
    spec = {"project": "default", "source": source, "destination": {"name": "in-cluster"}}
    root = {"argo/dev.yaml": write_manifest("argoproj.io/v1alpha1", "Application", "a", spec=spec)}
    edits = {"base/settings.yaml": write_settings(color="blue")}

    run = await shop.plan(CLUSTERS | root | OVERLAYS, edits)

    (alert,) = list_alerts(run)
    assert "each path was rendered on its own" in alert
    assert all(f"zones/{name}" in run.comment for name in RELEASES)


async def test_a_listed_chart_is_not_said_to_lack_a_deployer(shop: Shop) -> None:
    entry = {"environments": ["prod"], "valuesFiles": ["values-prod.yaml"]}
    files = CHART | write_inventory({"chart": entry})
    files |= {f"chart/values-{name}.yaml": "color: red" for name in ("prod", "qa")}
    files[TEMPLATE] = write_settings(color="{{ .Values.color }}")

    run = await shop.plan(files, {"chart/values-qa.yaml": "color: blue"})

    (alert,) = list_alerts(run)
    assert "Not covered" in alert
    assert "+  color: blue" in run.comment
    assert "deploys it" not in run.text


@pytest.mark.parametrize(
    "inventory",
    [write_inventory(PATHS), write_inventory(None, exclude=["docs"])],
    ids=["listed", "guessed"],
)
async def test_a_deleted_kustomization_at_the_top_invents_no_change(
    shop: Shop, inventory: dict[str, str]
) -> None:
    files = CLUSTERS | inventory | DEAD | {"kustomization.yaml": "resources: [old]"}

    run = await shop.plan(files, {"kustomization.yaml": None})

    assert not run.changes
    assert run.uncovered_paths == ["kustomization.yaml"]


async def test_a_new_kustomization_at_the_top_deletes_nothing(shop: Shop) -> None:
    run = await shop.plan(LISTED | DEAD, {"kustomization.yaml": "resources: [old]"})
    assert {change["action"] for change in run.changes} == {"add"}


def write_unreachable_release(**replicas: int) -> str:
    """Return a HelmRelease that can't be rendered, and a ConfigMap with its values."""
    values = yaml.safe_dump({name: {"replicas": count} for name, count in replicas.items()})
    source = {"kind": "HelmRepository", "name": "charts"}
    spec = {
        "chart": {"spec": {"chart": "db", "version": "1.0.0", "sourceRef": source}},
        "valuesFrom": [{"kind": "ConfigMap", "name": "values"}],
    }
    repository = {"url": "https://charts.invalid"}
    documents = [
        write_manifest("helm.toolkit.fluxcd.io/v2", "HelmRelease", "db", spec=spec),
        write_manifest("source.toolkit.fluxcd.io/v1", "HelmRepository", "charts", spec=repository),
        write_manifest("v1", "ConfigMap", "values", data={"values.yaml": values}),
    ]
    return "---\n".join(documents)


async def test_a_hunk_without_context_has_its_path_inside_a_config_map(shop: Shop) -> None:
    def write_both(count: int) -> dict[str, str]:
        return {
            "dev/db.yaml": write_unreachable_release(api=count, zoo=1),
            "prod/db.yaml": write_unreachable_release(queue=count, zoo=1),
        }

    run = await shop.plan(LISTED | write_both(1), write_both(2))

    assert 'on dev · data["values.yaml"].api @@\n-      replicas: 1\n' in run.comment
    assert 'on prod · data["values.yaml"].queue @@\n-      replicas: 1\n' in run.comment


@pytest.mark.parametrize(
    ("key_count", "other_edits", "is_shown"),
    [(1, {}, True), (20, {}, False), (1, EDIT, False)],
    ids=["short", "long", "beside a diff"],
)
async def test_changed_inputs_are_shown_only_if_short_and_alone(
    shop: Shop, key_count: int, other_edits: dict[str, str], is_shown: bool
) -> None:
    def write_values(value: int) -> dict[str, str]:
        return {"chart/values.yaml": "".join(f"k{n}: {value}\n" for n in range(key_count))}

    files = CLUSTERS | CHART | write_inventory(PATHS | {"chart": ["prod"]})
    files[TEMPLATE] = "{{ broken }}"

    run = await shop.plan(files | write_values(1), write_values(2) | other_edits)

    assert ("+k0: 2" in run.comment) == is_shown
    assert (">   - Changed: `chart/values.yaml`" in run.comment) != is_shown


@pytest.mark.parametrize(("key_count", "is_shown"), [(3, True), (20, False)])
async def test_the_values_of_a_helmfiles_unreachable_chart_are_shown_or_named(
    shop: Shop, key_count: int, is_shown: bool
) -> None:
    def write_values(value: int) -> dict[str, str]:
        keys = "".join(f"k{n}: {value}\n" for n in range(key_count))
        return {"web.yaml": f"{keys}password: q8Zt1VnR4kLw{value}"}

    helmfile = (
        "repositories: [{name: acme, url: 'http://127.0.0.1:1/charts'}]\n"
        "releases: [{name: web, chart: acme/web, version: 1.0.0, values: [web.yaml]}]"
    )
    files = {"helmfile.yaml": helmfile} | write_inventory({"helmfile.yaml": ["default"]})

    run = await shop.plan(files | write_values(1), write_values(2))

    assert ("+  k0: 2" in run.comment) == is_shown
    assert (">   - Changed: `web.yaml`" in run.comment) != is_shown
    assert "q8Zt1VnR4kLw" not in run.text


async def test_a_header_does_not_name_a_random_field_of_another_hunk(shop: Shop) -> None:
    roll = "roll: {{ randAlphaNum 9 | quote }}\n"
    files = CHART | write_inventory({"chart": ["prod"]}) | {TEMPLATE: write_settings() + roll}

    run = await shop.plan(files, {TEMPLATE: write_settings(color="blue") + roll}, "--no-validate")

    assert "@@ ConfigMap shop/settings · data @@" in run.comment
    assert "non-deterministic: roll" in str(run.changes)


PIPE = "helm template web ./chart | kubectl apply -f -"
UPGRADE = "helm upgrade --install web ./chart"
WITH_CLAIM = CHART | write_inventory({"chart": ["prod"]})
WITH_CLAIM |= {TEMPLATE: write_settings(), "chart/templates/claim.yaml": CLAIM}


@pytest.mark.parametrize(
    ("old", "new", "is_certain"),
    [
        (PIPE, PIPE, False),
        (f"{PIPE} --prune -l a=b", f"{PIPE} --prune -l a=b", True),
        (f"{PIPE}\n\t{UPGRADE}", f"{PIPE}\n\t{UPGRADE}", True),
        (UPGRADE, PIPE, True),
        (PIPE, f"{PIPE} --prune -l a=b", True),
        ("true", "true", True),
    ],
    ids=["applied", "pruned", "also upgraded", "only in the head", "starts pruning", "no command"],
)
async def test_a_claim_that_is_only_applied_loses_its_data_only_if_pruned(
    shop: Shop, old: str, new: str, is_certain: bool
) -> None:
    edits = {"Makefile": f"deploy:\n\t{new}\n", "chart/templates/claim.yaml": None}

    run = await shop.plan(WITH_CLAIM | {"Makefile": f"deploy:\n\t{old}\n"}, edits)

    assert "**Loses data**" in run.comment
    assert ("[!CAUTION]" in run.comment) == is_certain
    assert ("if your deployment prunes" in run.comment) != is_certain


@pytest.mark.parametrize("command", [PIPE, UPGRADE])
async def test_a_removed_chart_is_not_said_to_delete_everything(shop: Shop, command: str) -> None:
    removed = dict.fromkeys(path for path in WITH_CLAIM if path.startswith("chart/"))
    files = CLUSTERS | WITH_CLAIM | write_inventory(PATHS | {"chart": ["prod"]})

    run = await shop.plan(
        files | {"Makefile": f"deploy:\n\t{command}\n"}, {**removed, **write_inventory(PATHS)}
    )

    assert "everything is deleted" not in run.text
    assert ("if your deployment prunes" in run.comment) == (command == PIPE)


@pytest.mark.parametrize("command", [PIPE, UPGRADE])
async def test_an_emptied_chart_deletes_everything_unless_it_is_only_applied(
    shop: Shop, command: str
) -> None:
    edits = {TEMPLATE: "", "chart/templates/claim.yaml": None}

    run = await shop.plan(WITH_CLAIM | {"Makefile": f"deploy:\n\t{command}\n"}, edits)

    assert "no longer renders any objects" in run.text
    assert ("everything is deleted" in run.text) == (command == UPGRADE)


@pytest.mark.parametrize("is_new", [True, False], ids=["new", "old"])
async def test_a_nested_error_keeps_its_cause_and_line(shop: Shop, is_new: bool) -> None:
    calls = (
        f'{{{{ define "h{n}" }}}}{{{{ include "h{n + 1}" . }}}}{{{{ end }}}}' for n in range(6)
    )
    helpers = "\n".join([*calls, '{{ define "h6" }}{{ len 1 }}{{ end }}'])
    broken = {TEMPLATE: '{{ include "h0" . }}'}
    files = CHART | write_inventory({"chart": ["prod"]}) | {"chart/templates/_h.tpl": helpers}
    files |= {TEMPLATE: write_settings()} if is_new else broken

    run = await shop.plan(files, broken | {"chart/values.yaml": "size: 2"})

    (alert,) = list_alerts(run)
    assert alert.endswith("len of type int")
    assert (TEMPLATE.removeprefix("chart") + ":1:" in alert) == is_new


async def test_a_deleted_overlay_with_a_leftover_patch_still_shows_its_loss(shop: Shop) -> None:
    files = DEAD | {"old/patches/a.yaml": write_settings(), "old/all.yaml": CLAIM}

    run = await shop.plan(CLUSTERS | files, dict.fromkeys(DEAD))

    assert "**Loses data**" in run.comment


async def test_the_headline_of_an_error_has_all_its_destinations(shop: Shop) -> None:
    files = OVERLAYS | write_inventory({"zones/bus": ["dev"], "zones/tram": ["prod"]})

    run = await shop.plan(files, {"base/settings.yaml": None})

    assert get_headline(run) == "The change can't be rendered on dev and prod"


async def test_an_edit_of_unplanned_settings_is_not_called_no_change(shop: Shop) -> None:
    shop.propose(LISTED, write_inventory(PATHS, exclude=["old"]))

    run = await shop.plan_on_laptop()

    assert run.document["headline"] == "The inventory changes"
    assert run.document["inventoryChanges"] == ["discovery changed"]
