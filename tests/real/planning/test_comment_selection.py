"""A comment leads with the edit, and claims nothing about files that no target has read."""

import json
import re
from typing import Any

import pytest
import yaml

from tests.support.canary import assert_absent
from tests.support.everyday.lists import freeze, write_deployment, write_inventory, write_manifest
from tests.support.everyday.plans import Run, Shop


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
@pytest.mark.parametrize("path", ["switches/prod.yaml", "switches/prod.env"])
async def test_an_unread_data_file_alone_is_named(
    shop: Shop, files: dict[str, str], path: str
) -> None:
    run = await shop.plan(files | {path: "a: 1\n"}, {path: "a: 2\n"})

    assert (run.code, run.risk, get_headline(run)) == (0, "review", "No rendered changes")
    assert f"<sub>Not read by any target: `{path}` · " in run.comment


async def test_an_unread_data_file_is_named_beside_a_change(shop: Shop) -> None:
    run = await shop.plan(LISTED, EDIT | {"switches/prod.yaml": "a: 2\n"})

    assert "<sub>Not read by any target: `switches/prod.yaml` · " in run.comment


@pytest.mark.parametrize(
    "path", ["old/prod.yaml", "docs/menu.yaml", ".github/labels.yaml", "local/index.html"]
)
async def test_other_unread_files_are_not_named(shop: Shop, path: str) -> None:
    files = CLUSTERS | write_inventory(PATHS, exclude=["old"]) | {"local/compose.yaml": "a: 1\n"}

    run = await shop.plan(files, EDIT | {path: "a: 2\n"})

    assert "<sub>Nothing changes on prod · " in run.comment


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


async def test_a_regenerated_secret_stays_masked(shop: Shop) -> None:
    run = await shop.plan(GENERATED, {"base/kustomization.yaml": write_generators(password="two")})

    assert get_headline(run) == "Secret `login` changes on dev and prod"
    assert "+  password: (sensitive value, changed)" in run.comment
    assert_absent(CANARY, run.text)


async def test_an_edit_beside_a_renamed_reference_is_shown_alone(shop: Shop) -> None:
    run = await shop.plan(GENERATED, NEW_LEVEL | {"base/web.yaml": write_reader(image="web:2.0.0")})

    assert "+        image: web:2.0.0" in run.comment
    assert FOLDED not in run.comment
    assert not HASH.search(run.comment)


async def test_a_reference_that_names_its_list_element_follows(shop: Shop) -> None:
    reader = yaml.safe_load(write_reader())
    reader["spec"]["template"]["spec"]["imagePullSecrets"] = [{"name": "login"}]
    files = GENERATED | {"base/web.yaml": json.dumps(reader)}

    run = await shop.plan(files, {"base/kustomization.yaml": write_generators(password="two")})

    assert get_headline(run) == "Secret `login` changes on dev and prod"
    assert FOLDED in run.comment


async def test_a_reference_to_another_object_does_not_follow(shop: Shop) -> None:
    run = await shop.plan(GENERATED, NEW_LEVEL | {"base/web.yaml": write_reader("other")})

    assert re.search(r"\n- +name: flags-\w{10}\n\+ +name: other-\w{10}\n", run.comment)
    assert FOLDED not in run.comment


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
