"""`foretell runner` with a scripted runtime, for cases that are hard to cause with a real one."""

import base64
import json
from pathlib import Path

import pytest

from foretell.cli.app import run
from foretell.terraform.execution.result import parse_result
from foretell.terraform.plan.hash import EMPTY_HASH
from tests.support.operator.runner_pod import FakePod, get_error_kind_and_step, list_steps
from tests.support.terraform.plan_samples import SECRET, change, document

PLAN_WITH_CHANGES = 'for last; do :; done; touch "${last#-out=}"; exit 2'


@pytest.fixture
def pod(tmp_path: Path, capfd) -> FakePod:
    pod = FakePod(tmp_path, tmp_path / "runtime", capfd)
    write_runtime(pod)
    return pod


def write_runtime(pod: FakePod, **commands: str) -> None:
    """Write a runtime that records its arguments, and runs shell code for some commands."""
    cases = "".join(f"{name.replace('_', '-')}) {code};;\n" for name, code in commands.items())
    pod.tool.write_text(f'#!/bin/sh\necho "$*" >> ../../calls\ncase $1 in\n{cases}esac\n')
    pod.tool.chmod(0o700)


def make_echo(plan: object) -> str:
    return f"echo '{json.dumps(plan)}'"


def test_a_guarded_apply_applies_the_plan_file_that_was_checked(pod: FakePod) -> None:
    write_runtime(pod, plan=PLAN_WITH_CHANGES, show=make_echo(document(change("a.b", "create"))))
    pod.run("apply", "--guard-deletes", "--backend-config=a=1", "--backend-config=b=2")
    options, file = (
        "-input=false -no-color -lock-timeout=300s",
        pod.directory / "workdir/apply.tfplan",
    )
    assert (pod.directory / "calls").read_text().splitlines() == [
        "version -json",
        f"init {options} -backend-config=a=1 -backend-config=b=2",
        "validate -json -no-color",
        f"plan {options} -detailed-exitcode -var-file=terraform.tfvars.json -out={file}",
        f"show -json -no-color {file}",
        f"apply {options} {file}",
    ]


def test_the_error_names_the_signal_that_killed_the_runtime(pod: FakePod) -> None:
    write_runtime(pod, init="kill -KILL $$")
    assert "killed by SIGKILL" in str(pod.run("refresh"))


@pytest.mark.parametrize("flags", ["plan", "apply --guard-deletes", "apply --expect-plan=p2:x"])
@pytest.mark.parametrize("key_file", ["", "missing", "short"])
def test_without_a_valid_key_nothing_runs(pod: FakePod, flags: str, key_file: str) -> None:
    (pod.directory / "short").write_text(SECRET)
    result = pod.run(*flags.split(), f"--plan-key-file={key_file and pod.directory / key_file}")
    assert get_error_kind_and_step(result) == ("step", "prepare")
    assert not (pod.directory / "calls").exists()


@pytest.mark.parametrize(
    ("file", "error"),
    [
        ("runtime", ("image-layout", None)),
        ("module/main.tf", ("image-layout", None)),
        ("config/main.tf.json", ("step", "prepare")),
    ],
)
def test_with_a_missing_file_nothing_runs(pod: FakePod, file: str, error) -> None:
    (pod.directory / file).unlink()
    assert get_error_kind_and_step(pod.run("destroy")) == error
    assert not (pod.directory / "calls").exists()


@pytest.mark.parametrize(
    "flags",
    [
        "",
        "--op=fly",
        "--op=plan --fly",
        f"--op plan --backend-config a=1 password={SECRET}",
        "--op=plan --lock-timeout=soon",
        "--op=apply --expect-plan=",
        "--op=destroy --expect-plan=p2:x",
        "--op=destroy --guard-deletes",
    ],
)
def test_wrong_usage_exits_with_2_and_leaves_a_result(tmp_path: Path, flags: str) -> None:
    assert run(["runner", *flags.split(), "--result", str(tmp_path / "result")]) == 2
    assert get_error_kind_and_step(parse_result((tmp_path / "result").read_text())) == (
        "step",
        "flags",
    )
    assert SECRET not in (tmp_path / "result").read_text()


def test_a_result_that_cannot_be_written_is_a_failure(pod: FakePod, capfd) -> None:
    paths = [f"--{name}={pod.directory / name}" for name in ("module", "config", "workdir")]
    arguments = ["runner", "--op=refresh", f"--bin={pod.tool}", *paths]
    assert run([*arguments, f"--result={pod.directory / 'result'}"]) == 0
    assert run([*arguments, f"--result={pod.directory}"]) == 1
    assert "Cannot write the result" in capfd.readouterr().err


def test_the_runtime_may_have_a_relative_path(pod: FakePod, monkeypatch) -> None:
    monkeypatch.chdir(pod.directory / "module")
    pod.tool = Path("../runtime")
    assert pod.run("refresh").error is None


def test_only_allowed_terraform_variables_reach_the_runtime(pod: FakePod, monkeypatch) -> None:
    for name in ("TF_CLI_ARGS", "TF_VAR_size", "TF_DATA_DIR", "KUBE_HOST"):
        monkeypatch.setenv(name, SECRET)
    for name in ("KUBE_NAMESPACE", "CLOUD_TOKEN"):
        monkeypatch.setenv(name, "kept")
    write_runtime(pod, init="env > ../../environment")
    pod.run("refresh")
    environment = (pod.directory / "environment").read_text()
    assert SECRET not in environment
    expected = {"KUBE_NAMESPACE=kept", "CLOUD_TOKEN=kept", f"HOME={pod.directory}/workdir"}
    assert expected <= set(environment.splitlines())
    assert "TF_CLI_ARGS" in pod.log


@pytest.mark.parametrize("step", ["init", "plan"])
def test_a_crash_of_the_runtime_is_neither_wrong_usage_nor_a_plan(pod: FakePod, step: str) -> None:
    write_runtime(pod, **{step: "echo panic >&2; exit 2"})
    result = pod.run("plan")
    assert (get_error_kind_and_step(result), result.steps[-1].exit) == (("step", step), 2)


def test_an_unreadable_plan_is_not_applied(pod: FakePod) -> None:
    write_runtime(pod, plan=PLAN_WITH_CHANGES, show=f"echo '{{{SECRET}'")
    result = pod.run("apply", "--guard-deletes")
    assert get_error_kind_and_step(result) == ("step", "show-json")
    assert "apply" not in list_steps(result)


def test_the_incomplete_plan_masks_the_error_of_a_failed_plan(pod: FakePod) -> None:
    plan = document(change("a.b", "create", None, {"v": "pear"}, after_sensitive=True))
    failure = PLAN_WITH_CHANGES.replace("exit 2", "echo bad pear >&2; exit 1")
    write_runtime(pod, plan=failure, show=make_echo(plan))
    assert pod.run("plan").plan is None
    assert "Step plan failed: bad (sensitive)" in pod.log


def test_a_hash_does_not_approve_provider_actions(pod: FakePod) -> None:
    plan = document(action_invocations=[{"address": "action.a.reboot", "type": "a"}])
    write_runtime(pod, plan=PLAN_WITH_CHANGES, show=make_echo(plan))
    assert "apply" not in list_steps(pod.run("apply", "--expect-plan", EMPTY_HASH))
    assert "provider actions" in pod.log


@pytest.mark.parametrize(
    ("message", "error"),
    [
        ("state is already unlocked", None),
        ("lock id a does not match\nexisting lock", None),
        ("forbidden", ("step", "force-unlock")),
    ],
)
def test_force_unlock_succeeds_if_the_lock_is_gone(pod: FakePod, message: str, error) -> None:
    write_runtime(pod, force_unlock=f"echo '{message}' >&2; exit 1")
    assert get_error_kind_and_step(pod.run("refresh", "--force-unlock=a")) == error


def test_a_runtime_that_ignores_sigterm_is_killed_and_its_state_is_pushed(pod: FakePod) -> None:
    write_runtime(pod, destroy="trap '' TERM; touch errored.tfstate; kill $PPID; sleep 600")
    result = pod.run("destroy", "--stop-timeout=0s")
    assert get_error_kind_and_step(result) == ("interrupted", "destroy")
    steps = [(step.name, step.exit) for step in result.steps]
    assert steps == [("init", 0), ("destroy", -9), ("state-push", 0)]


def test_sigterm_spares_the_providers_and_no_further_step_starts(pod: FakePod) -> None:
    report_signal = "kill -KILL $!; wait $!; echo $? > ../../provider; exit 0"
    write_runtime(
        pod, validate=f"sleep 600 & trap '{report_signal}' TERM; kill $PPID; while :; do :; done"
    )
    result = pod.run("apply")
    assert (get_error_kind_and_step(result), list_steps(result)) == (
        ("interrupted", "apply"),
        "init validate",
    )
    assert (pod.directory / "provider").read_text() == "137\n"


def test_a_state_that_cannot_be_pushed_is_kept(pod: FakePod) -> None:
    write_runtime(pod, apply="touch errored.tfstate; exit 1", state="exit 1")
    pod.run("apply")
    assert "the state is not saved" in pod.log
    assert list(pod.directory.rglob("errored.tfstate"))


def test_errors_are_masked_before_they_are_cut(pod: FakePod) -> None:
    bootstrap = base64.b64encode(b"join the cluster").decode()
    pod.write_inputs(bootstrap_data=bootstrap, size="large")
    output = f"{bootstrap} join the cluster large {'x ' * 236}{SECRET}"
    write_runtime(pod, init=f"echo {output} >&2; exit 1")
    error = pod.run("plan").error
    assert error
    assert error.tail == f"(sensitive) (sensitive) large {'x ' * 236}(sensitive"
