"""Runs of the agent `terraform-cloud` on a stand-in, from upload to result."""

import gzip
import io
import json
import tarfile
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from foretell.agents.terraform_cloud.agent import TerraformCloudAgent
from foretell.agents.terraform_cloud.archive import pack
from foretell.agents.terraform_cloud.invocation import CreatedRuns
from foretell.agents.terraform_cloud.run import make_message_prefix
from foretell.domain.context import DispatchContext
from foretell.domain.digest import Key
from foretell.domain.errors import AgentError, AgentRejected, AgentUnavailable
from foretell.domain.inventory import CompareSettings
from foretell.domain.plan import CommitRef, PlanId
from foretell.domain.result import Action, Done, Leftovers, Pending, Unsupported
from foretell.formats.tfplan.parse import parse
from foretell.formats.tfplan.result import make_plan_result
from foretell.kit.sandbox import FUNCTION_LIMITS, FunctionSandbox
from tests.services.in_process import call_in_process
from tests.services.terraform_cloud.archivist import OBJECTS
from tests.services.terraform_cloud.faults import Break, Fault
from tests.services.terraform_cloud.state import Delivery
from tests.terraform_cloud_world import (
    TOKEN,
    UPDATE,
    World,
    change,
    commit,
    follow,
    git,
    make_redacted_plan,
    plan_json,
    plan_until_done,
    terraform_cloud,
)

WRITES = ("POST", "PUT", "PATCH", "DELETE")


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with terraform_cloud(tmp_path) as world:
        yield world


async def refused(world: World, **config: Any) -> AgentError:
    with pytest.raises(AgentError) as caught:
        await follow(world, world.make_context(**config))
    return caught.value


# Requests


async def test_the_head_commit_is_uploaded_and_planned(world: World) -> None:
    await plan_until_done(world, world.make_context())
    (created,) = world.fake.seen("POST", "configuration-versions")[:1]
    attributes = json.loads(created.body)["data"]["attributes"]
    assert attributes == {"auto-queue-runs": False, "speculative": True}
    (run,) = world.fake.runs
    assert run.configuration_version.id == "cv-0000000000000001"
    with tarfile.open(
        fileobj=io.BytesIO(gzip.decompress(run.configuration_version.content))
    ) as tar:
        assert tar.getnames() == [
            *(".terraformignore", "infra/main.tf", "infra/modules/m/main.tf", "main.tf"),
        ]


async def test_packing_has_the_limits_of_a_child_process(world: World) -> None:
    async with FunctionSandbox(replace(FUNCTION_LIMITS, output_bytes=100)) as isolation:
        tools = replace(world.agent._tools, isolation=isolation)
        agent = TerraformCloudAgent(tools, call_in_process(world.fake))
        with pytest.raises(AgentRejected, match="'pack' returned more than 100 bytes"):
            await agent.plan(world.make_context(), None)


async def test_only_a_configuration_version_and_a_run_are_created(world: World) -> None:
    await plan_until_done(world, world.make_context())
    written = {(call.method, call.path) for call in world.fake.calls if call.method in WRITES}
    assert written == {
        ("POST", "/api/v2/workspaces/ws-0000000000000001/configuration-versions"),
        ("PUT", "/_object/upload/cv-0000000000000001"),
        ("POST", "/api/v2/runs"),
        ("POST", "/api/v2/configuration-versions/cv-0000000000000001/actions/archive"),
    }


async def test_the_run_is_speculative_and_names_its_invocation(world: World) -> None:
    await plan_until_done(world, world.make_context(id="i-77"))
    (call,) = world.fake.seen("POST", "/runs")
    attributes = json.loads(call.body)["data"]["attributes"]
    assert attributes["plan-only"] is True
    prefix = make_message_prefix(world.agent._installation_id, "i-77")
    assert attributes["message"] == f"{prefix} web v2 at {world.sha[:12]}"
    assert attributes["variables"] == [{"key": "image_tag", "value": '"v2"'}]


async def test_the_token_is_sent_to_the_api_only(world: World) -> None:
    await plan_until_done(world, world.make_context())
    hosts = {call.host: bool(call.authorization) for call in world.fake.calls}
    assert hosts == {"app.terraform.io": True, "archivist.terraform.io": False}


async def test_a_token_is_not_sent_to_an_unlisted_host(tmp_path: Path) -> None:
    async with terraform_cloud(tmp_path, trusted=False) as world:
        error = await refused(world, address="https://evil.example.com")
        assert "evil.example.com is not allowed" in error.message
        assert "FORETELL_TERRAFORM_CLOUD_HOSTS" in error.message
        assert world.fake.calls == []


async def test_the_command_line_sends_a_token_to_any_host(world: World) -> None:
    await plan_until_done(world, world.make_context(address="https://tfe.example.com"))
    assert "tfe.example.com" in {call.host for call in world.fake.calls if call.authorization}


async def test_run_variables_are_literals(world: World) -> None:
    variables = {"a": '${file("/etc/passwd")}', "n": "{{ variables.replicas }}", "m": {"k": None}}
    await plan_until_done(
        world, world.make_context(template={"workspace": "web-production", "variables": variables})
    )
    (run,) = world.fake.runs
    assert run.attributes["variables"] == [
        {"key": "a", "value": r'"$${file(\"/etc/passwd\")}"'},
        {"key": "m", "value": '{ "k" = null }'},
        {"key": "n", "value": "3"},
    ]


async def test_overridden_workspace_variables_are_named_without_values(
    world: World,
) -> None:
    workspace = world.fake.state.organizations["acme"].workspaces["web-production"]
    workspace.variables |= {"same": "3", "text": "a ", "other": "S3cr3t-1", "hidden": None}
    variables = {"same": 3, "text": "a ", "other": "x", "hidden": "x", "absent": True, "list": [1]}
    template = {"workspace": "web-production", "variables": variables}
    answer = await plan_until_done(world, world.make_context(template=template))
    assert "the workspace has different values for: absent, list, other" in answer.message
    assert "S3cr3t" not in answer.message
    workspace.variables = {"image_tag": "v2"}
    assert (
        "another value" not in (await plan_until_done(world, world.make_context(id="i-2"))).message
    )


async def test_the_cost_estimate_is_shown(world: World) -> None:
    world.script(monthly_cost="12.30")
    assert (
        "cost estimate finished (+12.30 USD a month)"
        in (await plan_until_done(world, world.make_context())).message
    )


async def test_with_a_working_directory_the_whole_repository_is_uploaded(world: World) -> None:
    world.fake.state.organizations["acme"].workspaces["web-production"].working_directory = "infra"
    await plan_until_done(world, world.make_context(repository={"url": ".", "path": "infra"}))
    assert "main.tf" in names_of(world)


async def test_workspaces_of_one_repository_share_the_archive(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    packed: list[str] = []

    async def run(function: Any, *arguments: Any) -> Any:
        if function is pack:
            packed.append(arguments[1])
        return function(*arguments)

    monkeypatch.setattr(world.agent._tools.isolation, "run", run)
    workspace = world.fake.state.organizations["acme"].workspaces["web-production"]
    for id, folder in (("i-1", "infra"), ("i-2", "")):
        workspace.working_directory = folder
        await plan_until_done(world, world.make_context(id=id))
    assert packed == [""]


async def test_with_a_path_only_that_folder_is_uploaded(world: World) -> None:
    await plan_until_done(world, world.make_context(repository={"url": ".", "path": "infra"}))
    assert names_of(world) == ["main.tf", "modules/m/main.tf"]


def names_of(world: World) -> list[str]:
    content = gzip.decompress(world.fake.runs[0].configuration_version.content)
    with tarfile.open(fileobj=io.BytesIO(content)) as tar:
        return tar.getnames()


async def test_the_commit_of_the_pull_request_is_planned(world: World) -> None:
    (world.repository / "main.tf").write_text("# newer\n")
    commit(world.repository)
    name = world.repository.parent.name
    head = CommitRef(name, "repository", world.sha, 7)
    context = world.make_context(repository={"url": str(world.repository)})
    side = context.proposed
    assert side is not None
    context = replace(context, head=head, proposed=replace(side, source=None))
    assert world.sha[:12] in (await plan_until_done(world, context)).message


def without_source(world: World, url: str, **version: Any) -> DispatchContext:
    context = world.make_context(repository={"url": url})
    side = context.proposed
    assert side is not None
    new = replace(side.version, **version)
    return replace(context, proposed=replace(side, source=None, version=new))


async def test_a_missing_commit_is_an_error(world: World) -> None:
    with pytest.raises(AgentRejected, match="is set for version"):
        await follow(world, without_source(world, str(world.repository)))
    with pytest.raises(AgentRejected, match="works only with"):
        await follow(world, without_source(world, "."))


async def test_the_version_can_name_the_commit(world: World) -> None:
    url = str(world.repository)
    for context in (
        without_source(world, f"{url}?ref=main"),
        without_source(world, url, metadata={"git/sha": world.sha}),
        without_source(world, url, tag=world.sha),
    ):
        assert world.sha[:12] in (await plan_until_done(world, context)).message


async def test_without_the_setting_only_the_command_line_reads_repositories(
    tmp_path: Path, world: World
) -> None:
    assert (await plan_until_done(world, world.make_context())).results
    (tmp_path / "server").mkdir()
    async with terraform_cloud(tmp_path / "server", trusted=False) as server:
        assert "FORETELL_TERRAFORM_REPOSITORIES" in (await refused(server)).message
        assert server.fake.runs == []


async def test_a_server_plans_allowed_repositories(tmp_path: Path) -> None:
    allowed = [str(tmp_path / "repo"), "https://git.example.com/acme"]
    async with terraform_cloud(tmp_path, trusted=False, terraform_repositories=allowed) as world:
        for url in (".", str(world.repository), "https://git.example.com/acme-evil/x?ref=main"):
            error = await refused(world, repository={"url": url})
            assert "is not allowed" in error.message
        assert world.fake.runs == []


async def test_a_server_refuses_commits_outside_of_branches(tmp_path: Path) -> None:
    async with terraform_cloud(
        tmp_path, trusted=False, terraform_repositories=[str(tmp_path)]
    ) as world:
        url = str(world.repository)
        assert isinstance((await follow(world, without_source(world, url, tag=world.sha)))[0], Done)
        git(world.repository, "checkout", "--quiet", "--detach")
        (world.repository / "main.tf").write_text("# a stranger's\n")
        fork = commit(world.repository)
        with pytest.raises(AgentRejected, match="may come from a fork"):
            await follow(world, without_source(world, url, tag=fork))


# Results


async def test_the_result_is_the_plan_with_its_hash(world: World) -> None:
    answer = await plan_until_done(world, world.make_context())
    (result,) = answer.results
    assert result.kind == "plan"
    assert result.has_changes is True
    assert result.content_hash.startswith("p2:")
    assert result.plan_key_id
    assert [(resource.name, resource.action) for resource in result.resources] == [
        ("x.a", Action.MODIFY)
    ]
    assert world.sha[:12] in answer.message
    assert "cv-0000000000000001" in answer.message
    assert "/app/acme/workspaces/web-production/runs/run-0000000000000001" in answer.message


async def test_the_hash_depends_on_the_key_in_the_config(world: World) -> None:
    ours = (await plan_until_done(world, world.make_context(id="i-1"))).results[0]
    theirs = (
        await plan_until_done(world, world.make_context(id="i-2", planKey={"env": "PLAN_KEY"}))
    ).results[0]
    again = (await plan_until_done(world, world.make_context(id="i-3"))).results[0]
    assert (ours.content_hash, ours.plan_key_id) == (again.content_hash, again.plan_key_id)
    assert ours.content_hash != theirs.content_hash
    assert ours.plan_key_id != theirs.plan_key_id


@pytest.mark.parametrize("delivery", list(Delivery))
async def test_plan_output_is_read_with_or_without_a_redirect(
    world: World, delivery: Delivery
) -> None:
    world.script(delivery=delivery, not_ready=2)
    assert (await plan_until_done(world, world.make_context())).results[0].has_changes is True


async def test_an_expired_address_is_requested_again(world: World) -> None:
    world.script(expired_redirects=1)
    assert (await plan_until_done(world, world.make_context())).results[0].has_changes is True


@pytest.mark.parametrize("path", ["/json-output$", "/_object/plan/"])
@pytest.mark.parametrize("how", [500, 429, Break.PAGE, Break.LOGIN, Break.BEFORE])
async def test_temporarily_missing_plan_output_is_retried(
    world: World, path: str, how: Break | int
) -> None:
    world.fake.faults.append(Fault("GET", path, how, times=4))
    assert (await plan_until_done(world, world.make_context())).results[0].content_hash


@pytest.mark.parametrize(
    ("how", "note"),
    [
        (500, "the full plan was not available in time"),
        (Break.LOGIN, "the full plan was not available in time"),
        (409, "the server refused to return the full plan"),
    ],
)
async def test_without_plan_output_its_redacted_form_is_read(
    world: World, how: Break | int, note: str
) -> None:
    world.script(redacted=make_redacted_plan(UPDATE))
    world.fake.faults.append(Fault("GET", "/json-output$", how, times=1000))
    answer = await plan_until_done(world, world.make_context())
    assert answer.results[0].has_changes is True
    assert answer.message.startswith(f"{note}: showing the redacted form")


async def test_a_refused_upload_is_not_reported_as_a_token_error(world: World) -> None:
    world.fake.faults.append(Fault("PUT", "/upload/", 403))
    message = (await refused(world)).message
    assert "Check that this machine can reach it" in message
    assert "token" not in message


async def test_no_changes_needs_proof(world: World) -> None:
    world.script(plan=plan_json(change("x.a", "no-op", {"v": 1}, {"v": 1})))
    assert (await plan_until_done(world, world.make_context())).results[0].has_changes is False


@pytest.mark.parametrize(("says", "known"), [(True, True), (False, False), (None, True)])
async def test_without_permission_for_the_full_plan_its_redacted_form_is_shown(
    world: World, says: bool | None, known: bool | None
) -> None:
    plan = UPDATE if known else plan_json(change("x.a", "no-op", {"v": 1}, {"v": 1}))
    world.script(redacted=make_redacted_plan(plan), has_changes=says)
    answer = await plan_until_done(world, world.make_context(token={"env": "PLANNER"}))
    assert answer.results[0].has_changes is known
    assert answer.results[0].content_hash == ""
    assert "needs admin access" in answer.message
    assert "redacted form" in answer.message


async def test_the_redacted_form_alone_does_not_prove_no_changes(world: World) -> None:
    still = plan_json(change("x.a", "no-op", {"v": 1}, {"v": 1}))
    world.script(redacted=make_redacted_plan(still), has_changes=None)
    answer = await plan_until_done(world, world.make_context(token={"env": "PLANNER"}))
    assert answer.results[0].has_changes is None


LOG = (
    b"\x02"
    + b"\n".join(
        json.dumps(event).encode()
        for event in (
            {"type": "version", "terraform": "1.11.4"},
            {
                "type": "planned_change",
                "change": {
                    "action": "delete",
                    "resource": {"addr": "x.gone", "resource_type": "x"},
                },
            },
            {
                "type": "planned_change",
                "change": {"action": "noop", "resource": {"addr": "x.still"}},
            },
            {"type": "change_summary", "changes": {"add": 0, "change": 0, "remove": 1}},
        )
    )
    + b"\n\x03"
)


async def test_without_json_the_log_provides_addresses_but_no_values(
    world: World,
) -> None:
    world.script(redacted=None, log=LOG, counts=(0, 0, 1, 0), has_changes=True)
    answer = await plan_until_done(world, world.make_context(token={"env": "PLANNER"}))
    (result,) = answer.results
    assert [(resource.name, resource.action) for resource in result.resources] == [
        ("x.gone", Action.DELETE)
    ]
    assert result.has_changes is True
    assert "only addresses and counts are shown" in answer.message
    assert "1 to delete" in answer.message


async def test_for_old_terraform_versions_the_log_is_read(world: World) -> None:
    world.script(too_old=True, log=b"\x02Terraform v0.11\nx.a: secret\n\x03", has_changes=None)
    answer = await plan_until_done(world, world.make_context())
    assert answer.results[0].has_changes is None
    assert "writes no JSON plan" in answer.message
    assert "secret" not in repr(answer)


# Stages of a run


def through(*statuses: str) -> dict[str, Any]:
    return {"statuses": statuses}


async def test_intermediate_statuses_are_not_final(world: World) -> None:
    world.script(
        **through(
            *("planning", "planned", "post_plan_running", "post_plan_completed"),
            *("cost_estimating", "cost_estimated", "policy_checking", "policy_checked"),
            "planned_and_finished",
        )
    )
    answer, rounds = await follow(world, world.make_context())
    assert isinstance(answer, Done)
    assert rounds[-1].message.endswith("policy_checked")


async def test_a_soft_failed_policy_is_a_note_and_no_error(world: World) -> None:
    check = {
        "id": "polchk-1",
        "type": "policy-checks",
        "attributes": {
            "status": "soft_failed",
            "scope": "organization",
            "result": {
                "soft-failed": 1,
                "passed": 2,
                "sentinel": {
                    "data": {"set": {"policies": [{"policy": "no-friday", "result": False}]}}
                },
            },
        },
    }
    world.script(
        **through("planning", "planned", "policy_checking", "policy_soft_failed"),
        policy_checks=[check],
    )
    answer = await plan_until_done(world, world.make_context())
    assert answer.failure == ""
    assert answer.results[0].has_changes is True
    assert "organization policies soft_failed (1 soft failed: no-friday)" in answer.message


async def test_waiting_in_the_queue_has_its_own_deadline(world: World) -> None:
    world.script(**through("plan_queued"))
    error = await refused(world, queueTimeout="1m", runTimeout="1h")
    assert error.reason == "timeout"
    assert "was queued for longer than queueTimeout" in error.message
    assert "plan_queued" in error.message
    assert world.fake.runs[0].ended_as


async def test_planning_has_its_own_deadline(world: World) -> None:
    world.script(**through(*["plan_queued"] * 9, "planning"))
    error = await refused(world, queueTimeout="1h", runTimeout="1m")
    assert error.reason == "timeout"
    assert "took longer than runTimeout (1m)" in error.message
    assert error.message.endswith("is still planning. It was canceled")
    assert world.fake.runs[0].ended_as == "canceled"


async def test_each_target_has_its_own_queue_timeout(world: World) -> None:
    world.script(**through("plan_queued"))
    start = world.clock.now()
    await refused(world, id="i-1", queueTimeout="1m")
    first = world.clock.now() - start
    await refused(world, id="i-2", queueTimeout="5m")
    second = world.clock.now() - start - first
    assert timedelta(minutes=1) <= first < timedelta(minutes=2)
    assert timedelta(minutes=5) <= second < timedelta(minutes=6)


async def test_the_agent_polls_every_few_seconds(world: World) -> None:
    world.script(**through("pending", "planning", "planned_and_finished"))
    answer, rounds = await follow(world, world.make_context())
    assert isinstance(answer, Done)
    assert all(timedelta(0) < round.after <= timedelta(seconds=12) for round in rounds[1:])


async def test_an_unknown_status_is_not_final(world: World) -> None:
    world.script(**through("planning", "pondering", "planned_and_finished"))
    assert isinstance((await follow(world, world.make_context()))[0], Done)
    world.script(**through("pondering"))
    error = await refused(world, id="i-2", runTimeout="1m")
    assert "pondering" in error.message


@pytest.mark.parametrize("word", ["canceled", "force_canceled", "discarded"])
async def test_a_run_ended_by_somebody_else_never_means_no_changes(world: World, word: str) -> None:
    world.script(**through("planning", word))
    error = await refused(world)
    assert error.reason == "cancelled"
    assert "was canceled in HCP Terraform" in error.message


async def test_a_run_that_can_be_applied_is_canceled(world: World) -> None:
    world.script(**through("planning", "apply_queued"))
    assert "though it is plan-only. It was canceled" in (await refused(world)).message
    assert world.fake.runs[0].ended_as == "canceled"


async def test_a_failed_plan_has_its_reason_and_no_changes(world: World) -> None:
    diagnostic = {
        "type": "diagnostic",
        "diagnostic": {
            "severity": "error",
            "summary": "No value for required variable",
            "detail": "The variable x is not set; the password is S3cr3t-Value-42.",
            "snippet": {"values": [{"traversal": "var.p", "statement": "is S3cr3t-Value-42"}]},
        },
    }
    world.script(**through("planning", "errored"), log=json.dumps(diagnostic).encode())
    variables = {"password": {"env": "DB_PW"}}
    error = await refused(world, template={"workspace": "web-production", "variables": variables})
    assert "No value for required variable: The variable x is not set" in error.message
    assert error.message.endswith("set it in template.variables, or in the workspace")
    assert "S3cr3t" not in error.message


async def test_the_error_of_a_failed_plan_has_no_sensitive_value(world: World) -> None:
    part = change("x.a", "update", {"v": "M4rked-Value"}, {"v": "M4rked-Value"})
    part["change"]["before_sensitive"] = {"v": True}
    diagnostic = {"severity": "error", "summary": "Bad pin", "detail": "no M4rked-Value please"}
    world.script(
        **through("planning", "errored"),
        plan=plan_json(part, errored=True),
        log=json.dumps({"type": "diagnostic", "diagnostic": diagnostic}).encode(),
    )
    message = (await refused(world)).message
    assert "Bad pin: no " in message
    assert "M4rked" not in message


async def test_a_mandatory_policy_failure_is_an_error_with_the_plan(world: World) -> None:
    result = {
        "id": "taskrs-1",
        "type": "task-results",
        "attributes": {
            "status": "failed",
            "task-name": "scanner",
            "message": "3 findings",
            "workspace-task-enforcement-level": "mandatory",
        },
    }
    stage = {
        "id": "ts-1",
        "type": "task-stages",
        "attributes": {"stage": "post_plan", "status": "failed"},
        "relationships": {"task-results": {"data": [{"id": "taskrs-1", "type": "task-results"}]}},
    }
    world.script(
        **through("planning", "post_plan_running", "errored"),
        plan_status="finished",
        task_stages={"data": [stage], "included": [result]},
    )
    answer = await plan_until_done(world, world.make_context())
    assert "a mandatory policy or run task rejected the plan" in answer.failure
    assert "post plan task scanner failed (mandatory: 3 findings)" in answer.message
    assert answer.results[0].has_changes is True


async def test_a_part_of_a_failed_plan_is_shown_as_failed(world: World) -> None:
    world.script(plan={**UPDATE, "errored": True, "applyable": False, "complete": False})
    answer = await plan_until_done(world, world.make_context())
    assert "the plan failed" in answer.failure


async def test_an_incomplete_plan_has_a_note(world: World) -> None:
    world.script(plan={**UPDATE, "complete": False})
    assert (
        "the plan is incomplete: targeted"
        in (await plan_until_done(world, world.make_context())).message
    )


async def test_a_run_that_waits_for_a_decision_is_shown_and_ended(world: World) -> None:
    world.script(**through("planning", "policy_override"))
    answer = await plan_until_done(world, world.make_context())
    assert "a policy check waits for a decision" in answer.message
    assert world.fake.runs[0].ended_as == "canceled"


# Lost responses


async def test_a_lost_response_leads_to_no_second_run(world: World) -> None:
    world.fake.faults.append(Fault("POST", "/runs$", Break.AFTER))
    assert isinstance((await follow(world, world.make_context()))[0], Done)
    assert len(world.fake.runs) == 1
    assert len(world.fake.seen("GET", "/runs")) > 1


async def test_a_run_that_was_not_created_is_created_again(world: World) -> None:
    world.fake.faults.append(Fault("POST", "/runs$", Break.BEFORE))
    assert isinstance((await follow(world, world.make_context()))[0], Done)
    assert len(world.fake.runs) == 1


async def upload_configuration(world: World, context: DispatchContext) -> Pending:
    """Make the first call, which uploads the configuration."""
    pending = await world.agent.plan(replace(context, attempt=1), None)
    assert isinstance(pending, Pending)
    return pending


async def create_run(world: World, context: DispatchContext) -> Pending:
    """Make the first two calls, which upload the configuration and create the run."""
    pending = await world.agent.plan(
        replace(context, attempt=2), (await upload_configuration(world, context)).state
    )
    assert isinstance(pending, Pending)
    return pending


async def test_a_worker_that_died_after_creating_the_run_leads_to_no_second_one(
    world: World,
) -> None:
    context = world.make_context()
    state = (await upload_configuration(world, context)).state
    await world.agent.plan(replace(context, attempt=2), state)
    outcome, _ = await follow(world, context, state, attempt=3)
    assert isinstance(outcome, Done)
    assert len(world.fake.runs) == 1


async def test_a_worker_that_died_during_the_upload_leaves_no_run(world: World) -> None:
    context = world.make_context()
    await upload_configuration(world, context)
    outcome, _ = await follow(world, context, None, attempt=2)
    assert isinstance(outcome, Done)
    assert len(world.fake.runs) == 1
    assert not [call for call in world.fake.seen("GET") if call.path.endswith("/runs")]


async def test_a_run_of_another_person_with_the_same_message_is_not_adopted(world: World) -> None:
    world.script(unpack_polls=1)
    context = world.make_context()
    unpacking = await upload_configuration(world, context)
    state = world.fake.state
    (used,) = state.configuration_versions.values()
    theirs = replace(used, id="cv-theirs", status="uploaded")
    mark = make_message_prefix(world.agent._installation_id, "i-1")
    message = {"message": f"{mark} a look-alike", "plan-only": True}
    state.create_run(theirs, message, TOKEN)
    answer, _ = await follow(world, context, unpacking.state, attempt=5)
    assert isinstance(answer, Done)
    assert used.id in answer.message


async def test_runs_are_listed_only_after_an_error(world: World) -> None:
    await plan_until_done(world, world.make_context())
    assert not [call for call in world.fake.seen("GET") if call.path.endswith("/runs")]


async def test_runs_are_not_listed_before_one_can_exist(world: World) -> None:
    world.fake.faults.append(Fault("GET", "/configuration-versions/", 500, times=2))
    world.fake.faults.append(Fault("POST", "/runs$", 429, times=6))
    await plan_until_done(world, world.make_context())
    assert len(world.fake.runs) == 1
    assert not [call for call in world.fake.seen("GET") if call.path.endswith("/runs")]


async def test_a_long_rate_limit_does_not_block_a_worker(world: World) -> None:
    world.fake.limit.per_window = 1
    world.fake.limit.window = 3600.0
    with pytest.raises(AgentUnavailable):
        await world.agent.plan(world.make_context(), None)
    assert len(world.fake.calls) == 2
    assert max(world.rate_limiter.pauses.values()) <= timedelta(seconds=30)


async def test_an_upload_that_is_never_processed_leads_to_no_run(world: World) -> None:
    world.script(unpack_polls=10_000)
    error = await refused(world)
    assert error.reason == "timeout"
    assert "within 10m (queueTimeout): the server is unpacking the configuration" in error.message
    assert world.fake.runs == []
    assert len(world.fake.seen("GET", "/configuration-versions")) < 100
    assert len(world.fake.seen("POST", "/configuration-versions")) == 1


async def test_a_refused_upload_is_an_error(world: World) -> None:
    world.script(unpack_error="the archive is empty")
    assert "the archive is empty" in (await refused(world)).message


async def test_without_run_messages_there_is_still_only_one_run(world: World) -> None:
    world.fake.state.dialect.keeps_messages = False
    world.fake.faults.append(Fault("POST", "/runs$", Break.AFTER))
    assert isinstance((await follow(world, world.make_context()))[0], Done)
    assert len(world.fake.runs) == 1


async def test_a_plan_that_is_not_included_with_its_run_is_requested(world: World) -> None:
    world.fake.state.dialect.includes_plans = False
    world.script(delivery=Delivery.BODY)
    assert (await plan_until_done(world, world.make_context(id="i-1"))).results[
        0
    ].has_changes is True
    assert not world.fake.seen("GET", "/plans/plan-0000000000000001$")
    world.script(log=LOG, redacted=None, has_changes=True)
    answer = await plan_until_done(world, world.make_context(id="i-2", token={"env": "PLANNER"}))
    assert answer.results[0].resources[0].name == "x.gone"
    diagnostic = {"type": "diagnostic", "diagnostic": {"severity": "error", "summary": "Broken"}}
    world.script(**through("planning", "errored"), log=json.dumps(diagnostic).encode())
    assert "Broken" in (await refused(world, id="i-3")).message


# Abandoned runs and sweeps


async def test_abandoning_cancels_the_run(world: World) -> None:
    context = world.make_context()
    state = (await create_run(world, context)).state
    await world.agent.abandon(replace(context, attempt=3), state)
    await world.agent.abandon(replace(context, attempt=3), state)
    assert [process.ended_as for process in world.fake.runs] == ["canceled"]


async def test_a_refused_cancellation_is_tried_again(world: World) -> None:
    world.script(**through("planning", "planning", "planned_and_finished"), refuse_cancel=2)
    context = world.make_context()
    state = (await create_run(world, context)).state
    await world.agent.abandon(replace(context, attempt=3), state)
    assert world.fake.runs[0].ended_as == ""


async def test_abandoning_a_plan_that_never_started_makes_no_call(world: World) -> None:
    await world.agent.abandon(replace(world.make_context(), attempt=1), None)
    assert world.fake.calls == []


async def test_abandoning_an_upload_without_a_run_makes_no_call(world: World) -> None:
    context = world.make_context()
    state = (await upload_configuration(world, context)).state
    before = len(world.fake.calls)
    await world.agent.abandon(replace(context, attempt=2), state)
    assert len(world.fake.calls) == before


async def test_a_plan_stopped_while_its_run_is_created_leaves_none(world: World) -> None:
    # The engine could not keep the answer, so it comes with the state of the call before.
    context = world.make_context()
    state = (await upload_configuration(world, context)).state
    await world.agent.plan(replace(context, attempt=2), state)
    await world.agent.abandon(replace(context, attempt=2), state)
    assert [process.ended_as for process in world.fake.runs] == ["canceled"]
    assert not [call for call in world.fake.seen("GET") if call.path.endswith("/runs")]


async def test_abandoning_cancels_a_run_whose_response_was_lost(world: World) -> None:
    world.fake.faults.append(Fault("POST", "/runs$", Break.AFTER))
    context = world.make_context()
    state = (await upload_configuration(world, context)).state
    await world.agent.plan(replace(context, attempt=2), state)
    await world.agent.abandon(replace(context, attempt=2), state)
    assert [process.ended_as for process in world.fake.runs] == ["canceled"]


async def test_abandoning_cancels_a_run_of_a_dead_worker(world: World) -> None:
    context = world.make_context()
    state = (await upload_configuration(world, context)).state
    await world.agent.plan(replace(context, attempt=2), state)
    world.agent._created_runs = CreatedRuns()  # another process
    await world.agent.abandon(replace(context, attempt=3), state)
    assert [process.ended_as for process in world.fake.runs] == ["canceled"]


async def test_a_sweep_cancels_runs_of_dead_workers_only(world: World) -> None:
    for id in ("i-dead", "i-live"):
        await create_run(world, world.make_context(id=id))
    foreign = world.fake.runs[0]
    world.fake.state.create_run(
        foreign.configuration_version, {"message": "foretell: a person's own"}, TOKEN
    )
    world.clock.advance(timedelta(minutes=11))
    config = world.make_context().side.agent_config
    live = frozenset({world.make_context(id="i-live").invocation_id})
    leftovers = await world.agent.sweep(config, timedelta(minutes=10), live)
    assert leftovers.removed == 1
    assert [process.ended_as for process in world.fake.runs] == ["canceled", "", ""]


async def test_a_sweep_ignores_runs_of_other_installations(world: World) -> None:
    await create_run(world, world.make_context())
    world.clock.advance(timedelta(minutes=11))
    other = replace(world.agent._tools, secret_key=b"another installation's own key, 32 bytes")
    agent = TerraformCloudAgent(other, call_in_process(world.fake))
    config = world.make_context().side.agent_config
    assert (await agent.sweep(config, timedelta(minutes=10), frozenset())).removed == 0
    assert (await world.agent.sweep(config, timedelta(minutes=10), frozenset())).removed == 1


@pytest.mark.parametrize("organization", [None, "{{ environment.name }}"])
async def test_without_a_fixed_organization_nothing_is_swept(
    world: World, organization: str | None
) -> None:
    config = world.make_context(organization=organization).side.agent_config
    assert await world.agent.sweep(config, timedelta(0), frozenset()) == Leftovers()


@pytest.mark.parametrize("force", [False, True])
async def test_a_stuck_run_is_force_canceled_only_if_configured(world: World, force: bool) -> None:
    world.script(statuses=("planning",), ignores_cancel=True)
    context = world.make_context(forceCancel=force)
    await world.agent.abandon(replace(context, attempt=3), (await create_run(world, context)).state)
    config, ended = context.side.agent_config, []
    for minutes in (2, 2, 10):
        world.clock.advance(timedelta(minutes=minutes))
        leftovers = await world.agent.sweep(config, timedelta(minutes=1), frozenset())
        ended.append((leftovers.removed, len(leftovers.stuck), world.fake.runs[0].ended_as))
    assert ended[:2] == [(0, 0, ""), (0, 0, "")]
    assert ended[2] == ((1, 0, "force_canceled") if force else (0, 1, ""))
    assert len(world.fake.seen("POST", "/actions/cancel")) == 1


async def test_a_sweep_ignores_new_runs(world: World) -> None:
    await create_run(world, world.make_context())
    config = world.make_context().side.agent_config
    leftovers = await world.agent.sweep(config, timedelta(minutes=10), frozenset())
    assert leftovers.removed == 0


# Permissions


@pytest.mark.parametrize(
    ("name", "message"),
    [("ORG", "Organization tokens can't start runs"), ("READER", "queue plans")],
)
async def test_a_missing_permission_is_named(world: World, name: str, message: str) -> None:
    assert message in (await refused(world, token={"env": name})).message


async def test_a_wrong_token_differs_from_a_hidden_workspace(world: World) -> None:
    world.fake.tokens.pop(TOKEN)
    assert "(401)" in (await refused(world)).message
    world.fake.tokens[TOKEN] = world.fake.tokens["tok-S3cr3t-of-a-planner"]
    template = {"workspace": "nowhere"}
    assert "not found, or not allowed" in (await refused(world, template=template)).message


async def test_a_workspace_with_local_execution_is_an_error(world: World) -> None:
    world.fake.state.organizations["acme"].workspaces["web-production"].execution_mode = "local"
    assert "execution mode local" in (await refused(world)).message


async def test_a_removed_target_is_unsupported(world: World) -> None:
    context = world.make_context()
    removed = replace(context, proposed=None, current=context.proposed)
    assert isinstance(await world.agent.plan(removed, None), Unsupported)


async def test_an_unavailable_server_is_retryable(world: World) -> None:
    world.fake.faults.append(Fault("GET", "/workspaces/", 500))
    with pytest.raises(AgentUnavailable):
        await world.agent.plan(world.make_context(), None)


@pytest.mark.parametrize("how", [503, Break.BEFORE, Break.PAGE])
async def test_each_attempt_counts_for_the_rate_limit(world: World, how: Break | int) -> None:
    world.fake.faults.append(Fault("GET", "/workspaces/", how, times=2))
    world.fake.faults.append(Fault("GET", "/runs/", how, times=2))
    await plan_until_done(world, world.make_context())
    calls = [call for call in world.fake.calls if not call.path.startswith(OBJECTS)]
    assert len([call for call in calls if call.method == "GET" and "/runs/" in call.path]) > 3
    (taken,) = world.rate_limiter.calls.values()
    assert taken == len(calls)


async def test_an_html_page_of_a_proxy_is_reported_as_such(world: World) -> None:
    world.fake.faults.append(Fault("GET", "/workspaces/", Break.PAGE, times=9))
    error = await refused(world)
    assert "a proxy" in error.message
    assert "<html>" not in error.message


async def test_a_rate_limit_pauses_all_calls(world: World) -> None:
    world.fake.limit.per_window = 1
    world.fake.limit.window = 3600.0
    with pytest.raises(AgentUnavailable) as caught:
        await world.agent.plan(world.make_context(), None)
    assert caught.value.retry_after is not None
    assert caught.value.retry_after > timedelta(0)
    assert all(name.startswith("tfc:app.terraform.io:") for name in world.rate_limiter.pauses)
    assert world.rate_limiter.pauses
    assert not any(TOKEN in name for name in world.rate_limiter.calls)


async def test_no_result_or_repr_contains_a_secret(world: World) -> None:
    secret = "S3cr3t-Value-42"
    leak = change("x.a", "update", {"v": 1, "copy": secret}, {"v": 2, "copy": f"dsn:{secret}"})
    world.script(plan=plan_json(leak))
    variables = {"password": {"env": "DB_PW"}}
    context = world.make_context(template={"workspace": "web-production", "variables": variables})
    answer, rounds = await follow(world, context)
    assert isinstance(answer, Done)
    assert secret not in f"{answer!r}{rounds!r}{vars(world.agent)!r}"
    assert world.fake.runs[0].attributes["variables"] == [
        {"key": "password", "value": f'"{secret}"'}
    ]


# Hashes


async def hashed(world: World, id: str, **plan: Any) -> str:
    world.script(plan={**UPDATE, **plan})
    return (await plan_until_done(world, world.make_context(id=id))).results[0].content_hash


async def test_the_same_change_has_the_same_hash(world: World) -> None:
    first = await hashed(world, "i-1", timestamp="2026-01-01T00:00:00Z")
    assert first == await hashed(world, "i-2", timestamp="2026-01-02T00:00:00Z")


async def test_drift_changes_the_hash(world: World) -> None:
    first = await hashed(world, "i-1")
    drifted = [change("x.a", "update", {"v": 9}, {"v": 2})]
    assert first != await hashed(world, "i-2", resource_changes=drifted)


async def test_the_planned_commit_is_shown_after_the_branch_has_moved(
    world: World,
) -> None:
    url = f"{world.repository}?ref=main"
    context = world.make_context(repository={"url": url})
    pending = await world.agent.plan(replace(context, attempt=1), None)
    assert isinstance(pending, Pending)
    (world.repository / "main.tf").write_text("# newer\n")
    newer = commit(world.repository)
    other = replace(world.make_context(id="i-2", repository={"url": url}), attempt=1)
    answer, _ = await follow(world, context, pending.state, attempt=2)
    same_plan, _ = await follow(world, other)
    for outcome in (answer, same_plan):
        assert isinstance(outcome, Done)
        assert world.sha[:12] in outcome.message
        assert newer[:12] not in outcome.message
    contents = {run.configuration_version.content for run in world.fake.runs}
    assert len(contents) == 1
    next_plan = replace(
        world.make_context(id="i-3", repository={"url": url}), plan_id=PlanId("p-2")
    )
    assert newer[:12] in (await plan_until_done(world, next_plan)).message


async def test_rules_see_the_same_input_as_for_a_local_plan(world: World) -> None:
    remote = (
        await plan_until_done(world, world.make_context(planKey={"env": "PLAN_KEY"}))
    ).results[0]
    key = Key(b"k" * 32, remote.plan_key_id)
    assert remote == make_plan_result(parse(json.dumps(UPDATE)), key=key).result


async def test_repeated_sweeps_rarely_list_the_runs(world: World) -> None:
    config = world.make_context().side.agent_config
    for seconds in (1, 30, 30):
        await world.agent.sweep(config, timedelta(minutes=10), frozenset())
        world.clock.advance(timedelta(seconds=seconds))
    assert len(world.fake.seen("GET", "/runs")) == 1
    await world.agent.sweep(config, timedelta(minutes=10), frozenset())
    assert len(world.fake.seen("GET", "/runs")) == 2


async def test_mask_names_of_the_inventory_apply(world: World) -> None:
    plan = plan_json(change("x.a", "create", None, {"pin": "4711"}))
    world.script(plan=plan)
    context = replace(world.make_context(), compare=CompareSettings(mask_names=("pin",)))
    assert "pin = (sensitive value)" in repr(await plan_until_done(world, context))
