"""The agent can plan what `foretell inventory import argo-cd` writes."""

from typing import Any

import pytest

from foretell.frozen import replace
from foretell.kubernetes.argocd.application import read_application
from foretell.kubernetes.argocd.inventory import build_inventory
from foretell.model.results.result import Done
from foretell.testing.agents import make_context, make_side, plan_until_done
from foretell.text.yaml import load_documents
from tests.support.argocd.harness import (
    ADDRESS,
    TOKEN,
    URL,
    config_map,
    get_manifest,
    index_by_kind,
    make_source,
    open_argocd,
)
from tests.support.services.argocd import Directory, make_application, read_policies

READ_ONLY_POLICIES = read_policies("p, r, applications, get, */*, allow\n")


async def plan_imported(
    source: dict[str, Any], tag: str = "head", *, compared: bool = True, **metadata: str
) -> Done:
    """Plan an imported Application. `compared`: the controller has already compared it."""
    async with open_argocd(
        accounts={TOKEN: READ_ONLY_POLICIES}, environ={"ARGOCD_AUTH_TOKEN": TOKEN}
    ) as harness:
        for branch, color in (("main", "blue"), ("head", "red")):
            content = {"app": Directory([config_map("web", color=color)])}
            harness.repository.commit(branch, content)
        deployed = await harness.argocd.deploy(make_application("web", source))
        if not compared:
            deployed["status"] = {}
        application = read_application(deployed["metadata"], deployed["spec"], URL, ("Directory",))
        assert application is not None
        inventory = build_inventory([application], server=ADDRESS, repository=URL)
        config = inventory["jobAgents"][0]["config"]
        side = make_side(config, tag=tag, resource=inventory["resources"][0])
        side = replace(side, version=replace(side.version, metadata=metadata))
        outcome, _ = await plan_until_done(
            harness.agent, make_context("argo-cd", current=None, proposed=side)
        )
        assert harness.post_requests == []
        return outcome


@pytest.mark.parametrize("compared", [True, False])
async def test_a_read_only_token_can_plan_an_imported_inventory(compared: bool) -> None:
    assert get_manifest(await plan_imported(make_source(), compared=compared)).has_changes is True


@pytest.mark.parametrize(("base", "expected"), [("main", True), ("release", False)])
async def test_an_application_of_another_branch_is_not_moved(base: str, expected: bool) -> None:
    metadata: dict[str, Any] = {"github/base": base}
    outcome = await plan_imported(make_source(), **metadata)
    assert get_manifest(outcome).has_changes is expected


async def test_an_application_can_use_neither_templates_nor_references() -> None:
    """An Application is untrusted: any pull request can change it."""
    values = {"a": {"env": "ARGOCD_AUTH_TOKEN"}, "b": "{{ resource.config.application }}"}
    outcome = await plan_imported(make_source(helm={"valuesObject": values}))
    (document,) = load_documents(index_by_kind(outcome)["cr"].proposed, source="the result")
    assert document.value["spec"]["source"]["helm"]["valuesObject"] == values
    assert TOKEN not in repr(outcome)
