"""Pull requests in a repository whose policies were written for Conftest."""

import json
from typing import Any

import pytest

from tests.support.canary import assert_absent
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import ROUTES, App, write_helm
from tests.support.everyday.server import plan_in_both

POLICIES = {
    "main.rego": """package main
        import data.lib
        deny[msg] { input.spec.replicas > lib.max_replicas; msg := "too many replicas" }
        deny[msg] { input.kind == "Service"; msg := "an unchanged object" }
        deny[msg] { msg := sprintf("leaks %s", [base64.decode(input.data.password)]) }""",
    "lib/limits.rego": "package lib\nmax_replicas = 5",
}
FILES = write_helm({"web": App()}) | {f"policy/{path}": text for path, text in POLICIES.items()}
SCALED = write_helm({"web": App({"replicas": 9, "password": "canary-Zq81"})})


def make_policies(**rule: Any) -> list[Any]:
    return [{"name": "platform", "rules": [{"planValidationOpa": {"name": "limits", **rule}}]}]


def write_inventory(**rule: Any) -> dict[str, str]:
    return {"foretell.yaml": json.dumps({"policies": make_policies(**rule)})}


async def test_the_policies_get_each_changed_object(shop: Shop, database: str) -> None:
    branches = shop.propose(FILES | write_inventory(conftest="policy"), SCALED)

    result = await plan_in_both(shop, database, branches, make_policies(conftest=POLICIES))

    assert result.code == 3
    assert "Deployment/web: too many replicas" in result.text
    assert "Secret/web: leaks ***" in result.text
    assert "an unchanged object" not in result.comment
    assert_absent("canary-Zq81", result.text)


async def test_a_pull_request_cannot_edit_a_helper_or_add_an_exception(shop: Shop) -> None:
    weakened = {
        "policy/lib/limits.rego": "package lib\nmax_replicas = 50",
        "policy/new.rego": 'package main\nexception[rules] { rules := [""] }',
    }
    branches = shop.propose(FILES | write_inventory(conftest="policy"), SCALED | weakened)

    result = await shop.plan_pull_request(branches, "--no-validate")

    assert result.code == 3
    assert "too many replicas" in result.comment
    assert "policy platform changed" in result.comment


NAMESPACE_POLICY = """package main
    deny contains "no namespace" if not input.metadata.namespace
    deny contains "wrong namespace" if input.metadata.namespace == "default"
    deny contains "too many replicas" if input.spec.replicas > 5"""
ACCOUNT = "apiVersion: v1\nkind: ServiceAccount\nmetadata: {name: explicit, namespace: default}"


@pytest.mark.parametrize(
    ("route", "has_server"),
    [("helm", False), ("flux", True), ("argo-cd", False), ("helmfile", False)],
)
async def test_the_policies_get_an_object_as_rendered_and_as_deployed(
    shop: Shop, database: str, route: str, has_server: bool
) -> None:
    policies = {"main.rego": NAMESPACE_POLICY}
    base = ROUTES[route]({"web": App()}) | write_inventory(conftest=policies)
    head = ROUTES[route]({"web": App({"replicas": 9}, files={"templates/account.yaml": ACCOUNT})})
    branches = shop.propose(base, head)

    if has_server:
        result = await plan_in_both(shop, database, branches, make_policies(conftest=policies))
    else:
        result = await shop.plan_pull_request(branches)

    assert result.code == 3
    assert "Deployment/web: no namespace" in result.text
    assert "Deployment/web: wrong namespace" in result.text
    assert "ServiceAccount/explicit: wrong namespace" in result.text
    assert "ServiceAccount/explicit: no namespace" not in result.text
    assert "Service/web: no namespace" not in result.text


NEVER_FIRES = 'package main\ndeny contains "no" if input.kind == "Deployment"'


async def test_a_native_rule_that_can_never_fire_blocks_a_change(shop: Shop) -> None:
    repair = write_inventory(conftest="policy")
    branches = shop.propose(FILES | write_inventory(rego=NEVER_FIRES), SCALED | repair)

    result = await shop.plan_pull_request(branches, "--no-validate")

    assert (result.code, result.risk) == (1, "blocked")
    assert "`conftest`" in result.comment


async def test_a_pull_request_that_only_repairs_the_rule_passes(shop: Shop) -> None:
    repair = write_inventory(conftest="policy")
    branches = shop.propose(FILES | write_inventory(rego=NEVER_FIRES), repair)

    assert (await shop.plan_pull_request(branches, "--no-validate")).code == 0


async def test_a_repair_whose_rule_is_still_invalid_fails(shop: Shop) -> None:
    repair = write_inventory(rego=NEVER_FIRES.replace("kind", "cr.proposed.kind"))
    branches = shop.propose(FILES | write_inventory(rego=NEVER_FIRES), repair)

    result = await shop.plan_pull_request(branches, "--no-validate")

    assert (result.code, result.risk) == (1, "blocked")
    assert "platform/limits:2" in result.comment
