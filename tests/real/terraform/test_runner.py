"""`foretell runner` with the real tools. Each run is searched for the values of its inputs."""

import json
import os
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest

from foretell.terraform.execution.result import ApplyCounts, Drift, PlanSummary
from foretell.terraform.plan.hash import EMPTY_HASH
from tests.support.operator.runner_pod import VALUE, FakePod, get_error_kind_and_step, list_steps
from tests.support.terraform.plan_samples import SECRET

DATA = "module.role.terraform_data"
NO_DRIFT = Drift(False, 0, 0, 0, 0, ())


def resource(name: str, body: str = "input = [var.word, var.size]") -> str:
    return f"resource terraform_data {name} {{\n{body}\n}}\n"


def provisioner(command: str) -> str:
    return f'provisioner local-exec {{ command = "{command}" }}'


OPENTOFU_ONLY = pytest.mark.parametrize("pod", ["tofu"], indirect=True)
"""For tests of Foretell's own logic, which the other tool would only repeat."""


@pytest.fixture(params=["tofu", "terraform"])
def pod(request, real_tool, tmp_path: Path, capfd) -> FakePod:
    return FakePod(tmp_path, real_tool(request.param), capfd)


def test_only_the_approved_plan_is_applied(pod: FakePod) -> None:
    pod.write_module(resource("a") + resource("b"))
    planned = pod.run("plan")
    assert list_steps(planned) == "init validate plan show-json"
    assert planned.plan
    assert planned.runtime
    assert planned.runtime.version.startswith("1.")
    approved = planned.plan.hash
    assert approved in pod.log

    pod.write_inputs(word=f"{SECRET}-rotated")
    for expected in (approved, EMPTY_HASH):
        refused = pod.run("apply", "--expect-plan", expected)
        assert get_error_kind_and_step(refused) == ("plan-changed", None)
        assert refused.error
        assert refused.plan
        assert refused.error.tail == f"approved {expected}, but the plan is now {refused.plan.hash}"
        assert not pod.state.exists()

    pod.write_inputs()
    pod.write_module(resource("b") + resource("a"))
    applied = pod.run("apply", "--expect-plan", approved)
    assert list_steps(applied) == "init validate plan show-json apply"
    assert (applied.error, applied.plan, applied.changes) == (None, None, ApplyCounts(2, 0, 0))
    assert f"{DATA}.a: Creating...\n" in pod.log
    assert "id=" not in pod.log
    assert SECRET in pod.state.read_text()

    repeated = pod.run("apply", "--expect-plan", approved)
    assert get_error_kind_and_step(repeated) == ("plan-changed", None)
    assert repeated.plan == PlanSummary(EMPTY_HASH, 0, 0, 0)


@OPENTOFU_ONLY
def test_without_changes_a_run_ends_after_the_plan(pod: FakePod) -> None:
    planned = pod.run("plan")
    assert list_steps(planned) == "init validate plan"
    assert planned.plan == PlanSummary(EMPTY_HASH, 0, 0, 0)
    for flag in ("--guard-deletes", f"--expect-plan={EMPTY_HASH}"):
        result = pod.run("apply", flag)
        assert list_steps(result) == "init validate plan"
        assert (result.error, result.changes) == (None, ApplyCounts(0, 0, 0))


@OPENTOFU_ONLY
def test_the_guard_blocks_deletions_until_they_are_approved(pod: FakePod) -> None:
    pod.write_module("".join(map(resource, "abcd")))
    assert pod.run("apply", "--guard-deletes").changes == ApplyCounts(4, 0, 0)
    state = pod.state.read_text()
    create_first = "triggers_replace = 1\nlifecycle { create_before_destroy = true }"
    kept = resource("b", create_first) + resource("d", "input = 2")
    pod.write_module(resource("a", "triggers_replace = 1") + kept)
    for approval in ((), ("--inputs-hash=h2:a", "--allow-deletes-hash=h2:b")):
        blocked = pod.run("apply", "--guard-deletes", *approval)
        assert get_error_kind_and_step(blocked) == ("blocked", None)
        assert pod.state.read_text() == state
    assert pod.log.endswith(f"(s): {DATA}.a (replace), {DATA}.b (replace), {DATA}.c (delete)\n")
    plan = blocked.plan
    assert plan
    assert (plan.create, plan.update, plan.replace, plan.delete) == (0, 1, 2, 1)
    approved = pod.run("apply", "--guard-deletes", "--expect-plan", plan.hash)
    assert approved.changes == ApplyCounts(2, 1, 3)

    pod.write_module(resource("a", "triggers_replace = 2") + kept)
    flags = "--guard-deletes", "--inputs-hash=h2:a"
    assert get_error_kind_and_step(pod.run("apply", *flags)) == ("blocked", None)
    assert pod.run("apply", *flags, "--allow-deletes-hash=h2:a").changes == ApplyCounts(1, 0, 1)


@OPENTOFU_ONLY
def test_unguarded_operations_need_no_key(pod: FakePod) -> None:
    (pod.directory / "plan-key-file").unlink()
    pod.write_module(resource("a"))
    assert list_steps(pod.run("apply")) == "init validate apply"
    assert list_steps(pod.run("refresh")) == "init apply-refresh-only"
    assert pod.run("drift").drift == NO_DRIFT
    pod.write_module(resource("a", "triggers_replace = 1"))
    drifted = pod.run("drift")
    assert list_steps(drifted) == "init apply-refresh-only plan show-json"
    assert (drifted.drift, drifted.plan) == (Drift(True, 0, 0, 1, 0, (f"{DATA}.a",)), None)
    assert pod.run("apply").changes == ApplyCounts(1, 0, 1)
    destroyed = pod.run("destroy")
    assert (list_steps(destroyed), destroyed.changes) == ("init destroy", ApplyCounts(0, 0, 1))


@OPENTOFU_ONLY
def test_an_output_alone_needs_approval(pod: FakePod) -> None:
    pod.write_root(output={"size": {"value": "${var.size}"}})
    plan = pod.run("plan").plan
    assert plan
    assert plan == PlanSummary(plan.hash, 0, 0, 0, output_changes=1)
    assert "0 to replace, 0 to delete, 1 output(s) to change" in pod.log
    pod.write_inputs(size="other")
    assert get_error_kind_and_step(pod.run("apply", "--expect-plan", plan.hash)) == (
        "plan-changed",
        None,
    )
    pod.write_inputs()
    assert pod.run("apply", "--expect-plan", plan.hash).error is None
    assert "size" in json.loads(pod.state.read_text())["outputs"]


@OPENTOFU_ONLY
def test_a_changed_output_is_not_drift(pod: FakePod) -> None:
    pod.write_module(resource("a"))
    pod.run("apply")
    # The refresh saves outputs. This one counts the saved outputs, so it then changes again.
    source = {"backend": "local", "config": {"path": str(pod.state)}}
    pod.write_root(
        data={"terraform_remote_state": {"own": source}},
        output={"saved": {"value": "${length(data.terraform_remote_state.own.outputs)}"}},
    )
    result = pod.run("drift")
    assert list_steps(result) == "init apply-refresh-only plan show-json"
    assert result.drift == NO_DRIFT


def test_imports_moves_and_forgotten_objects_are_counted_but_are_not_drift(pod: FakePod) -> None:
    pod.write_module(resource("old") + resource("gone"))
    pod.run("apply")
    pod.write_module(resource("new") + resource("found", ""))
    keep = {} if "tofu" in pod.tool.name else {"lifecycle": {"destroy": False}}
    blocks = {
        "import": {"to": f"{DATA}.found", "id": "i-1"},
        "moved": {"from": f"{DATA}.old", "to": f"{DATA}.new"},
        "removed": {"from": f"{DATA}.gone", **keep},
    }
    pod.write_root(**blocks)
    plan = pod.run("plan").plan
    assert plan, pod.log
    entries = f"{DATA}.found (import)", f"{DATA}.gone (forget)", f"{DATA}.new (move)"
    assert plan == PlanSummary(plan.hash, 0, 0, 0, import_=1, move=1, forget=1, resources=entries)
    state = pod.state.read_text()
    assert pod.run("apply", "--guard-deletes").changes == ApplyCounts(0, 0, 0, import_=1)
    pod.state.write_text(state)
    assert pod.run("drift").drift == NO_DRIFT


@OPENTOFU_ONLY
def test_a_large_plan_keeps_its_hash_and_counts(pod: FakePod) -> None:
    pod.write_module(resource("long" * 20, "count = 55"))
    plan = pod.run("plan").plan
    assert plan
    assert (plan.create, len(plan.resources), plan.truncated) == (55, 25, True)
    assert plan.hash in pod.log


def test_an_invalid_module_fails_with_its_file_and_line(pod: FakePod) -> None:
    pod.write_module(resource("a", "input = var.missing"))
    assert get_error_kind_and_step(pod.run("plan")) == ("step", "validate")
    assert "undeclared input variable\n  on ../../module/main.tf line 4" in pod.log


def test_a_secret_in_the_error_of_a_plan_is_masked(pod: FakePod) -> None:
    pod.write_module(resource("a", "input = file(nonsensitive(var.word))"))
    assert get_error_kind_and_step(pod.run("plan")) == ("step", "plan")
    assert "(sensitive)" in pod.log


def test_an_error_names_the_line_but_not_its_values(pod: FakePod) -> None:
    pod.write_module(resource("a", 'input = [var.size + 1, sensitive("pear")]'))
    assert get_error_kind_and_step(pod.run("apply")) == ("step", "apply")
    assert "main.tf line 4" in pod.log
    assert "pear" not in pod.log


def test_sigterm_interrupts_the_apply_and_keeps_the_state(pod: FakePod) -> None:
    interrupt = provisioner(f"kill {os.getpid()}; exec sleep 600")
    pod.write_module(resource("a") + resource("b", f"depends_on = [terraform_data.a]\n{interrupt}"))
    result = pod.run("apply")
    assert get_error_kind_and_step(result) == ("interrupted", "apply")
    assert result.steps[-1].exit == 1
    assert SECRET in pod.state.read_text()


@OPENTOFU_ONLY
def test_a_runtime_that_hangs_is_killed(pod: FakePod) -> None:
    pod.write_module(resource("a", provisioner(f"kill -STOP $PPID; kill {os.getpid()}")))
    result = pod.run("apply", "--stop-timeout=1s")
    assert (get_error_kind_and_step(result), result.steps[-1].exit) == (
        ("interrupted", "apply"),
        -9,
    )


@OPENTOFU_ONLY
def test_a_crash_of_the_runtime_is_not_a_usage_error(pod: FakePod) -> None:
    pod.write_module(resource("a", provisioner("kill -ABRT $PPID; exec sleep 600")))
    result = pod.run("apply")
    assert (get_error_kind_and_step(result), result.steps[-1].exit) == (("step", "apply"), 2)


@OPENTOFU_ONLY
def test_without_a_valid_key_nothing_is_planned_or_applied(pod: FakePod) -> None:
    pod.write_module(resource("a"))
    (pod.directory / "short").write_text(SECRET)
    for flags in ("plan", "apply --guard-deletes", f"apply --expect-plan={EMPTY_HASH}"):
        for file in ("short", "missing"):
            result = pod.run(*flags.split(), f"--plan-key-file={pod.directory / file}")
            assert (get_error_kind_and_step(result), result.steps) == (("step", "prepare"), ())
    assert not pod.state.exists()


@OPENTOFU_ONLY
def test_the_hash_covers_what_changes_and_nothing_else(pod: FakePod) -> None:
    def hash_input(members: str) -> str:
        pod.write_module(resource("a", f"input = {{ kept = var.size, {members} }}"))
        plan = pod.run("plan").plan
        assert plan, pod.log
        return plan.hash

    pod.write_module(resource("a", "input = { kept = var.size, n = 0 }"))
    pod.run("apply")
    large = 10**20
    values = large, large + 1, f"sensitive({large})", "uuid()", "null", "[1]", "{ 0 = 1 }"
    hashes = [*(hash_input(f"n = {value}") for value in values), hash_input("")]
    assert len(set(hashes)) == len(hashes)

    pod.state.write_text(pod.state.read_text().replace(VALUE, "other"))
    pod.write_inputs(size="other")
    assert hash_input(f"n = {large}") == hashes[0]
    (pod.directory / "plan-key-file").write_text("x" * 32)
    assert hash_input(f"n = {large}") != hashes[0]


def test_secrets_of_the_state_the_plan_and_data_sources_are_masked_in_errors(pod: FakePod) -> None:
    unchanged = resource("same", 'input = { a = [sensitive("pear"), "kiwi"] }')
    pod.write_module(unchanged + resource("a", 'input = sensitive("plum")'))
    pod.run("apply")
    source = f"""data terraform_remote_state other {{
      backend = "local"
      config = {{ path = "{pod.state}" }}
      defaults = {{ a = sensitive("mango") }}
    }}"""
    pod.write_inputs(word="unused")  # now only the plan marks SECRET
    command = provisioner(f"echo pear plum lime mango {SECRET} kiwi; false")
    failing = resource("b", f'input = sensitive("{SECRET}")\n{command}')
    pod.write_module(unchanged + resource("a", 'input = sensitive("lime")') + failing + source)
    error = pod.run("apply", "--guard-deletes").error
    assert error
    assert (error.step, error.resources) == ("apply", (f"{DATA}.b",))
    assert f"echo {'(sensitive) ' * 5}kiwi" in " ".join(error.tail.split())


def test_providers_come_only_from_the_mirror(pod: FakePod) -> None:
    (pod.directory / "providers").mkdir()
    pod.write_module('terraform {\nrequired_providers { x = { source = "x.invalid/a/x" } }\n}')
    result = pod.run("plan")
    assert result.image
    assert result.image.providers_mirror
    assert get_error_kind_and_step(result) == ("step", "init")
    assert "search locations" in " ".join(pod.log.split())


class StateServer(HTTPServer):
    """Terraform's `http` backend. While `is_failing`, it refuses writes until the next unlock."""

    state, is_locked, is_failing = b"", False, False


class StateHandler(BaseHTTPRequestHandler):
    server: StateServer

    def respond(self) -> None:
        server, status, reply = self.server, 200, b""
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        match self.command:
            case "GET":
                reply = server.state
            case "POST" if server.is_failing:
                status = 403
            case "POST":
                server.state = body
            case "LOCK" if server.is_locked:
                status, reply = 423, b'{"ID": "stale"}'
            case "UNLOCK":
                server.is_locked = server.is_failing = False
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(reply)

    do_GET = do_POST = do_LOCK = do_UNLOCK = respond


@pytest.fixture
def backend(pod: FakePod) -> Iterator[StateServer]:
    with StateServer(("127.0.0.1", 0), StateHandler) as server:
        Thread(target=server.serve_forever, args=(0.01,)).start()
        url = f"http://127.0.0.1:{server.server_port}"
        pod.write_root({"http": dict.fromkeys(("address", "lock_address", "unlock_address"), url)})
        pod.write_module(resource("a"))
        yield server
        server.shutdown()


def test_a_state_that_was_not_saved_is_pushed(pod: FakePod, backend: StateServer) -> None:
    backend.is_failing = True
    result = pod.run("apply")
    assert get_error_kind_and_step(result) == ("step", "apply")
    assert list_steps(result) == "init validate apply state-push"
    assert SECRET.encode() in backend.state
    assert not list(pod.directory.rglob("errored.tfstate"))


def test_a_stale_lock_is_removed_on_request(pod: FakePod, backend: StateServer) -> None:
    backend.is_locked = True
    assert get_error_kind_and_step(pod.run("plan", "--lock-timeout=0s")) == ("step", "plan")
    result = pod.run("plan", "--lock-timeout=0s", "--force-unlock=stale")
    assert list_steps(result) == "init force-unlock validate plan show-json"
