"""The webhook's check through a team's ordinary week: new services, typos and outages.

The chart `web` has the git tag v1, and a mandatory rule denies deletions.
"""

import asyncio
import subprocess
from collections.abc import AsyncIterator
from datetime import timedelta
from pathlib import Path

import pytest
import yaml

from foretell.model.plan import JsonObject
from tests.support.canary import assert_absent
from tests.support.forges.ci_jobs import Branches
from tests.support.forges.github_events import Pull
from tests.support.git import Files
from tests.support.kubernetes.gitops import CANARY, manifest
from tests.support.lfs import make_pointer
from tests.support.server.database import execute
from tests.support.server.hosted_repository import (
    NO_DELETES,
    REPOSITORY,
    WEB,
    HostedRepository,
    host_repository,
    make_config_map,
)
from tests.support.server.installation import FORETELL
from tests.support.services.argocd import ADMIN, Directory, FakeArgoCD, make_application

HEAD_CHECK = "foretell / plan"
TARGET_CHECK = "foretell / production / eu"
README = {"README.md": "Shop"}
DELETION = {"charts/web/templates/flags.yaml": None}
RECOLORING = {"charts/web/templates/theme.yaml": make_config_map("theme", "blue")}
BREAKAGE = {"charts/web/templates/theme.yaml": '{{ fail "broken" }}'}


def make_chart(name: str) -> dict[str, str]:
    return {
        f"charts/{name}/Chart.yaml": f"{{apiVersion: v2, name: {name}, version: 1.0.0}}",
        f"charts/{name}/templates/flags.yaml": make_config_map("flags"),
        f"charts/{name}/templates/theme.yaml": make_config_map("theme"),
    }


@pytest.fixture
async def shop(database: str, tmp_path: Path, real_tool) -> AsyncIterator[HostedRepository]:
    tools = {
        "helm": real_tool("helm4"),
        "kustomize": real_tool("kustomize"),
        "opa": real_tool("opa"),
    }
    async with host_repository(
        database, tmp_path, make_chart("web"), quiet_period=timedelta(0), **tools
    ) as shop:
        shop.branches.git("tag", "v1", "main")
        await configure(shop)
        yield shop


async def configure(shop: HostedRepository, **config: object) -> None:
    await shop.apply_agent("helm", {"chart": "charts/web", **config}, policies=[NO_DELETES])
    await shop.wait_for_jobs()


def open_without_webhook(shop: HostedRepository, edits: Files) -> Pull:
    pull = shop.propose(edits)
    shop.server.github.add_pull(REPOSITORY, pull.number, pull.sha)
    return pull


@pytest.mark.parametrize(
    ("agent", "config", "edits"),
    [
        ("helm", {"chart": "charts/cart"}, make_chart("cart")),
        ("helm", {"chart": "charts/web", "valuesFiles": ["eu.yaml"]}, {"eu.yaml": "replicas: 1"}),
        ("manifests", {"path": "cart"}, {"cart/theme.yaml": make_config_map("theme")}),
    ],
    ids=["chart", "values", "directory"],
)
async def test_a_new_path_is_a_creation_for_the_webhook_and_the_api(
    shop: HostedRepository, agent: str, config: dict[str, object], edits: Files
) -> None:
    await shop.apply_agent(agent, config, policies=[NO_DELETES])
    pull = await shop.open(edits)

    assert (await shop.wait_for_check(pull.sha)).conclusion == "neutral"
    plans = [await shop.read_newest_plan()]
    plans += [await shop.request_plan(pull, tag=tag) for tag in (pull.sha, "pr-1")]
    for plan in plans:
        assert plan["conclusion"] == "neutral"
        assert {change["action"] for change in plan["targets"][0]["diff"]["resources"]} == {"add"}


@pytest.mark.parametrize("is_recorded", [True, False])
async def test_a_repair_passes(shop: HostedRepository, is_recorded: bool) -> None:
    if is_recorded:
        await shop.deploy()
    shop.commit_to_main(BREAKAGE)

    assert await shop.conclude(RECOLORING) == "neutral"


async def test_a_config_that_fails_at_the_merge_base_hides_no_deletion(
    shop: HostedRepository,
) -> None:
    await configure(shop, values={"number": "{{ version.metadata.pr }}"})
    pull = open_without_webhook(shop, DELETION)

    plan = await shop.request_plan(pull, tag="pr-1", metadata={"pr": "1"})

    assert plan["conclusion"] == "failure"


@pytest.mark.parametrize(
    "typo", [{"chart": "chart/web"}, {"revision": "{ version.tag }"}], ids=["path", "revision"]
)
async def test_a_typo_blocks_only_changes_of_deployment_input(
    shop: HostedRepository, typo: dict[str, str]
) -> None:
    await shop.deploy()
    await configure(shop, **typo)

    assert await shop.conclude(DELETION) == "failure"
    assert (await shop.read_newest_plan())["summary"]["errored"] == 1
    assert await shop.conclude({"charts/web/templates/openapi.yaml": "kind: Job"}) == "failure"
    assert await shop.conclude(README) == "neutral"


async def test_the_path_of_another_chart_lifts_no_denial(shop: HostedRepository) -> None:
    await shop.deploy()
    shop.commit_to_main(make_chart("cart"))
    await configure(shop, chart="charts/cart")

    assert await shop.conclude(DELETION) == "failure"
    assert await shop.conclude(dict.fromkeys(make_chart("web"))) == "neutral", "it has moved"


async def test_application_files_pass_beside_a_missing_chart(shop: HostedRepository) -> None:
    await configure(shop, chart="charts/cart")
    edits = {"requirements.txt": "flask", "src/templates/index.html": "<p>"}
    assert await shop.conclude(edits) == "neutral"


async def test_a_target_without_an_agent_does_not_pass_a_rule(shop: HostedRepository) -> None:
    await shop.apply(
        {"jobAgentSelector": 'jobAgent.name == "hlem"'},
        environments=[{"name": "production"}],
        resources=[{"identifier": "eu"}],
        policies=[NO_DELETES],
    )

    assert await shop.conclude(DELETION) == "failure"
    assert await shop.conclude(README) == "skipped"


async def test_rules_get_a_hidden_secret_as_modified(shop: HostedRepository, monkeypatch) -> None:
    status_by_condition = {
        'change.action == "delete"': "passed",
        'change.action == "modify"': "denied",
        'change.impact == "configuration"': "denied",
        'change.fields[_].path == "data.password"': "denied",
        'change.after_unknown[_] == "data.password"': "denied",
        "change.before != change.after": "denied",
        "not change.before[0] in input.manifest.proposed": "denied",
    }
    monkeypatch.setenv("ARGOCD_TOKEN", "token")
    url = "https://git.example.com/shop.git"
    argocd = FakeArgoCD({"token": ADMIN})
    secret = yaml.safe_load(manifest("Secret", "db", stringData={"password": CANARY}))
    for tag, color in (("v1.0.0", "red"), ("v2.0.0", "blue")):
        objects = [secret, yaml.safe_load(make_config_map("theme", color))]
        argocd.repository(url).release(tag, {"app": Directory(objects)})
    source = {"repoURL": url, "path": "app", "targetRevision": "v1.0.0"}
    await argocd.deploy(make_application("web", source))

    rules, expected = [], {}
    for number, (condition, status) in enumerate(status_by_condition.items()):
        name = f"rule{number}"
        body = f'some change in input.manifest.changes; change.kind == "Secret"; {condition}'
        rego = f'package {name}\ndeny contains "no" if {{ {body} }}'
        rules.append({"planValidationOpa": {"name": name, "rego": rego}})
        expected[name] = status
    policy = {"name": "guard", "rules": rules}
    async with argocd.serve() as address:
        template = make_application("web", source | {"targetRevision": "{{ version.tag }}"})
        config = {"serverUrl": address, "apiKey": {"env": "ARGOCD_TOKEN"}, "template": template}
        await shop.apply_agent("argo-cd", config, policies=[policy])
        plans = [await shop.server.plan(WEB, {"tag": tag}) for tag in ("v1.0.0", "v2.0.0")]

        await shop.apply_agent("argo-cd", config, policies=[NO_DELETES])
        for tag in ("v1.0.0", "v2.0.0"):
            assert (await shop.server.plan(WEB, {"tag": tag}))["conclusion"] == "neutral"

    for plan in plans:
        verdicts = plan["targets"][0]["agents"][0]["validations"]
        assert {verdict["rule"]: verdict["status"] for verdict in verdicts} == expected
        assert plan["conclusion"] == "failure"
    assert [plan["targets"][0]["hasChanges"] for plan in plans] == [None, True]
    assert_absent(CANARY, str(plans))


async def test_the_headline_blames_no_rule_for_incomplete_input(shop: HostedRepository) -> None:
    await shop.server.client.put(f"{WEB}/current", json={"tag": "typo"})

    plan = await shop.server.plan(WEB, {"tag": "v1"})

    assert plan["headline"].startswith("Incomplete input blocks web")


async def test_another_version_keeps_the_denial(shop: HostedRepository) -> None:
    await shop.deploy()
    pull = await shop.open(DELETION)
    await shop.request_plan(pull)
    await shop.wait_for_jobs()
    comments = shop.read_comments(pull)
    checks = shop.read_checks(pull)
    assert checks[TARGET_CHECK].conclusion == "failure"

    deployed = shop.branches.git("rev-parse", "v1")
    requests: list[JsonObject] = [
        {"jobAgentConfig": {"revision": name}} for name in ("v1", "unpushed")
    ]
    requests += [{"tag": "v1"}, {"tag": deployed}]
    for request in requests:
        await shop.request_plan(pull, **request)
        await shop.wait_for_jobs()

        *earlier, rollback = shop.read_comments(pull)
        assert (earlier, shop.read_checks(pull)) == (comments, checks)
        assert "affects no check" in rollback


@pytest.mark.parametrize("tag", ["not-in-git", "head", "merge", "pinned", "elsewhere"])
async def test_other_requests_write_the_check(
    shop: HostedRepository, tag: str, tmp_path: Path
) -> None:
    pull = open_without_webhook(shop, RECOLORING)
    shop.branches.git("tag", "head", pull.sha)
    merge = shop.commit_to_branch("test-merge", RECOLORING | README)
    shop.branches.git("tag", "merge", merge)
    github = shop.server.github
    github.pull(github.repo(REPOSITORY), pull.number).merge_sha = merge
    if tag == "pinned":
        await configure(shop, revision="v1")
    elif tag == "elsewhere":
        Branches(tmp_path / "charts", make_chart("web"), {}, {}).git("tag", tag)
        await configure(shop, repoURL=shop.url.replace("/shop/", "/charts/"))

    await shop.request_plan(pull, tag=tag)
    await shop.wait_for_jobs()

    assert shop.read_checks(pull)[TARGET_CHECK].conclusion in ("neutral", "success")


@pytest.mark.parametrize(
    ("revision", "has_check"),
    [("{{ version.tag }}", False), ("{{ version.tag[:6] }}", False), ("v1.0.0", True)],
)
async def test_argo_cd_reports_another_version_without_a_check(
    shop: HostedRepository, revision: str, has_check: bool, monkeypatch
) -> None:
    monkeypatch.setenv("ARGOCD_TOKEN", "token")
    url = "https://github.com/acme/shop.git"
    argocd = FakeArgoCD({"token": ADMIN})
    argocd.repository(url).release("v1.0.0", {"app": Directory([])})
    shop.branches.git("tag", "v1.0.0", "main")
    pull = open_without_webhook(shop, DELETION)

    async with argocd.serve() as address:
        source = {"repoURL": url, "path": "app", "targetRevision": revision}
        config = {"serverUrl": address, "apiKey": {"env": "ARGOCD_TOKEN"}}
        await shop.apply_agent("argo-cd", {**config, "template": make_application("web", source)})
        await shop.request_plan(pull, tag="v1.0.0")
        await shop.wait_for_jobs()

    assert (TARGET_CHECK in shop.read_checks(pull)) is has_check


async def run_command(shop: HostedRepository, *arguments: str) -> subprocess.CompletedProcess[str]:
    server = ["--server", str(shop.server.client.base_url), "--token", shop.server.token]
    command = [str(FORETELL), *arguments, "-w", "shop", "-d", "web", *server]
    return await asyncio.to_thread(
        subprocess.run, command, capture_output=True, text=True, check=True
    )


async def record(shop: HostedRepository, tag: str) -> str:
    """Record a version through the API, and return the warnings."""
    response = await shop.server.client.put(f"{WEB}/current", json={"tag": tag})
    return "\n".join(response.raise_for_status().json().get("warnings", ()))


async def test_all_names_of_a_commit_keep_its_snapshot_and_say_so(shop: HostedRepository) -> None:
    shop.branches.git("tag", "stable", "v1")
    assert not await record(shop, "v1")
    assert not await record(shop, "v1")
    await configure(shop, namespace="moved")

    assert "--new-snapshot" in (await run_command(shop, "record", "--tag", "v1")).stderr
    for tag in (shop.branches.git("rev-parse", "v1"), "stable"):
        assert "--new-snapshot" in await record(shop, tag)
    response = await shop.server.client.put(
        f"{WEB}/targets/production/eu/current", json={"tag": "v1"}
    )
    assert "production/eu" in response.json()["warnings"][0]
    assert (await shop.server.plan(WEB, {"tag": "v1"}))["summary"]["changed"] == 1

    assert not (await run_command(shop, "record", "--tag", "v1", "--new-snapshot")).stderr
    assert (await shop.server.plan(WEB, {"tag": "v1"}))["summary"]["changed"] == 0


async def test_recording_compares_names_while_git_is_down(
    shop: HostedRepository, monkeypatch
) -> None:
    monkeypatch.setenv("SHOP_URL", shop.url.replace("://", f"://git:{CANARY}@"))
    await record(shop, "v1")
    await configure(shop, repoURL={"env": "SHOP_URL"})
    shop.git_host.is_down = True

    warnings = await record(shop, "v1")

    assert "compared by name only" in warnings
    assert "its snapshot was kept" in warnings
    assert_absent(CANARY, warnings)


async def test_an_edit_without_a_visible_effect_gets_a_note(shop: HostedRepository) -> None:
    await shop.deploy()
    path = "charts/web/templates/theme.yaml"
    pull = await shop.open({path: "{{ if true }}\n" + make_config_map("theme") + "\n{{ end }}"})

    await shop.wait_for_check(pull.sha)

    (comment,) = shop.read_comments(pull)
    assert "No rendered changes" in comment
    assert f"No visible effect from the edit of `{path}`" in comment


async def test_a_data_file_that_no_deployment_reads_is_named(shop: HostedRepository) -> None:
    await shop.deploy()
    pull = await shop.open({"switches/prod.yaml": "checkout: true\n"})

    check = await shop.wait_for_check(pull.sha)

    assert check.conclusion == "success"
    (comment,) = shop.read_comments(pull)
    assert "Foretell: No rendered changes" in comment
    assert "Not read by any target: `switches/prod.yaml`" in comment
    assert "No rendered changes" in await shop.server.read_page("/")
    assert "switches/prod.yaml" in await shop.server.read_page("/w/shop/pulls/acme/shop/1")


async def test_source_code_that_a_script_passes_as_data_is_named(shop: HostedRepository) -> None:
    shop.commit_to_main({"deploy.sh": "kubectl create configmap a --from-file=hooks/settings.py"})
    await shop.deploy()
    pull = await shop.open({"hooks/settings.py": "DEBUG = True\n"})

    check = await shop.wait_for_check(pull.sha)

    assert check.conclusion == "success"
    (comment,) = shop.read_comments(pull)
    assert "Not read by any target: `hooks/settings.py`" in comment


async def test_only_a_changed_pointer_of_git_lfs_fails_a_rule(shop: HostedRepository) -> None:
    template = make_config_map("logo", '{{ .Files.Get "logo.txt" | b64enc }}')
    logo = "charts/web/logo.txt"
    shop.commit_to_main({"charts/web/templates/logo.yaml": template, logo: make_pointer("old")})
    await shop.deploy()

    other_edit = {"charts/web/templates/theme.yaml": make_config_map("theme", "blue")}
    assert await shop.conclude(other_edit) == "neutral"

    pull = await shop.open({logo: make_pointer("new")})
    assert (await shop.wait_for_check(pull.sha)).conclusion == "failure"
    assert f"{logo} is in Git LFS" in "".join(shop.read_comments(pull))


async def add_cart(shop: HostedRepository) -> None:
    metadata = {"github/owner": "acme", "github/repo": "shop"}
    cart = {"name": "cart", "metadata": metadata, "jobAgentConfig": {"chart": "charts/cart"}}
    response = await shop.server.client.put("/v1/workspaces/shop/deployments/cart", json=cart)
    assert response.is_success, response.text


async def test_a_new_chart_blocks_until_it_has_a_deployment(shop: HostedRepository) -> None:
    await shop.deploy()
    pull = await shop.open(make_chart("cart"))

    blocked = await shop.wait_for_check(pull.sha)
    assert blocked.conclusion == "failure"
    assert "No rule can check 3 changed files" in shop.read_comments(pull)[0]
    plan = await shop.read_newest_plan()
    assert "No plan covers" in await shop.server.read_page("/")
    assert "to the server's inventory" in shop.read_comments(pull)[0]
    assert "files changed" not in shop.read_comments(pull)[0], "only the uncovered ones are known"
    for path in (f"/w/shop/web/plans/{plan['id']}", "/w/shop/pulls/acme/shop/1"):
        page = await shop.server.read_page(path)
        assert "cart/Chart.yaml" in page
        assert "The check <b>fails</b>" in page

    await add_cart(shop)
    assert (await shop.wait_for_check(pull.sha, after=blocked)).conclusion == "neutral"


@pytest.mark.parametrize("policies", [[], [NO_DELETES | {"undeployedPaths": ["charts/cart"]}]])
async def test_an_uncovered_chart_only_warns_without_a_rule(
    shop: HostedRepository, policies: list[object]
) -> None:
    await shop.apply_agent("helm", {"chart": "charts/web"}, policies=policies)
    pull = await shop.open(make_chart("cart"))

    assert (await shop.wait_for_check(pull.sha)).conclusion == "neutral"
    assert "no plan covers" in shop.read_comments(pull)[0]


@pytest.mark.parametrize("revision", ["{{ version.tag }}", "v1"])
async def test_files_that_are_read_or_deploy_nothing_pass(
    shop: HostedRepository, revision: str
) -> None:
    await configure(shop, revision=revision)
    edits = {
        "charts/web/templates/theme.yaml": "# The colors\n" + make_config_map("theme"),
        "config/locales.yaml": "greeting: Hello",
        "workspace.yaml": "workspace: shop\njobAgents: [{config: {template: {apiVersion: v1}}}]",
    }
    assert await shop.conclude(edits) == "success"


async def test_a_broken_template_does_not_block_another_chart(shop: HostedRepository) -> None:
    shop.commit_to_main(make_chart("cart") | BREAKAGE)
    await add_cart(shop)
    assert (
        await shop.conclude({"charts/cart/templates/new.yaml": make_config_map("new")}) == "neutral"
    )


@pytest.mark.parametrize("has_own_inventory", [False, True])
async def test_checks_recover_from_a_git_outage(
    shop: HostedRepository, has_own_inventory: bool, monkeypatch
) -> None:
    monkeypatch.setattr("foretell.engine.agent.errors.MAX_SERVER_ATTEMPTS", 1)
    monkeypatch.setattr("foretell.server.plans.outages.FIRST_DELAY", timedelta(seconds=1))
    if has_own_inventory:
        shop.commit_to_main({"foretell.yaml": "discovery: {apps: {paths: {charts/web: [prod]}}}"})
        await shop.apply({"repository": {"url": shop.url}}, policies=[NO_DELETES])
    else:
        await record(shop, "v1")
    unrelated = await shop.open(README)
    await shop.wait_for_check(unrelated.sha)
    good, denied = await shop.open(RECOLORING), await shop.open(DELETION)
    assert (await shop.wait_for_check(good.sha)).conclusion == "neutral"
    await shop.wait_for_check(denied.sha)

    shop.git_host.is_down = True
    policy = NO_DELETES | {"overrides": {"role": "planner"}}
    (
        await shop.server.client.put("/v1/workspaces/shop/policies/guard", json=policy)
    ).raise_for_status()
    await shop.wait_until(lambda: shop.read_checks(good)[HEAD_CHECK].conclusion != "neutral")
    await shop.wait_for_jobs()

    assert shop.read_checks(good)[HEAD_CHECK].conclusion is None
    assert "Retrying: " in await shop.server.read_page("/")
    assert shop.read_checks(denied)[HEAD_CHECK].conclusion == "failure"
    assert "deletes flags" in shop.read_comments(denied)[0]

    shop.git_host.is_down = False
    assert (await shop.wait_for_check(good.sha)).conclusion == "neutral"
    assert (await shop.wait_for_check(unrelated.sha)).conclusion == "success"


async def test_a_missing_repository_is_no_outage(shop: HostedRepository) -> None:
    await configure(shop, repoURL=shop.url.replace("/shop/", "/typo/"))
    (target,) = (await shop.server.plan(WEB, {"tag": "v1"}))["targets"]
    assert target["reason"] == "rejected"


async def test_a_stuck_plan_shows_its_cause_and_can_be_canceled(
    shop: HostedRepository, monkeypatch
) -> None:
    monkeypatch.setenv("SHOP_URL", shop.url.replace("://", f"://git:{CANARY}@"))
    await configure(shop, repoURL={"env": "SHOP_URL"})
    shop.git_host.responds.clear()
    pull = await shop.open(README)
    query = "SELECT plan_id::text FROM plan_wait WHERE kind = 'git' AND subject <> 'selection'"
    await shop.wait_until(lambda: bool(execute(shop.database, query)))
    ((plan_id,),) = execute(shop.database, query)

    (wait,) = (await shop.server.client.get(f"{WEB}/plan/{plan_id}")).json()["waiting"]
    assert (wait["target"], wait["kind"]) == ("production/eu", "git")
    page = f"/w/shop/web/plans/{plan_id}"
    for text in (
        await shop.server.read_page(page),
        (await run_command(shop, "show", plan_id)).stdout,
    ):
        assert "production/eu: waiting for git since" in text
        assert_absent(CANARY, text)

    await shop.server.submit_form(f"{page}/cancel")
    shop.git_host.responds.set()
    await shop.wait_for_jobs()
    assert shop.read_checks(pull)[HEAD_CHECK].conclusion == "cancelled"


async def test_a_selector_without_a_match_lifts_no_denial(shop: HostedRepository) -> None:
    await shop.deploy()
    typo = {"resourceSelector": 'resource.name == "ue"'}
    await shop.server.client.put("/v1/workspaces/shop/environments/production", json=typo)

    assert await shop.conclude(DELETION) == "failure"
    assert (await shop.read_newest_plan())["targets"] == []
    assert await shop.conclude(README) == "neutral"


async def test_recording_a_moved_tag_outdates_plans(shop: HostedRepository) -> None:
    await record(shop, "v1")
    plan = await shop.server.plan(WEB, {"tag": "v1"})

    shop.branches.git("tag", "--force", "v1", shop.commit_to_main(RECOLORING))
    await record(shop, "v1")

    assert (await shop.server.wait_for_plan(f"{WEB}/plan/{plan['id']}"))["outdated"]
