"""`foretell policy test`: run the tests of rules, and record new ones from a plan."""

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated

import typer

from foretell.cli.policy.arguments import TargetOption, make_opa
from foretell.cli.policy.inputs import PlanRef, fetch_policy_inputs
from foretell.cli.shared.client import DeploymentRef
from foretell.cli.shared.options import (
    DEFAULT_SERVER,
    EXIT_ERROR,
    CommandExit,
    DeploymentOption,
    Server,
    ServerOption,
    TokenOption,
    WorkspaceOption,
    require_options,
)
from foretell.errors import InvalidRequest
from foretell.model.plan import PlanId
from foretell.policy.examples import record_examples
from foretell.policy.local_files import read_rules, read_suite
from foretell.policy.suite import TestResult
from foretell.policy.suite import run_tests as run_rule_tests
from foretell.policy.suite_files import is_rule_file

Directory = Annotated[
    Path, typer.Argument(help="A directory of rules with their tests and examples.")
]


def run_tests(  # noqa: PLR0913 - a command's options are its parameters
    directory: Directory,
    *,
    record: Annotated[
        str,
        typer.Option(
            metavar="ID",
            help="A plan's id. Saves its masked input as new test cases before testing.",
        ),
    ] = "",
    rule: Annotated[
        str,
        typer.Option(metavar="NAME", help="With --record: save examples only for this rule file."),
    ] = "",
    target: TargetOption = "",
    workspace: WorkspaceOption = "",
    deployment: DeploymentOption = "",
    server: ServerOption = DEFAULT_SERVER,
    token: TokenOption = "",
) -> None:
    """Run the tests of rules.

    The rule NAME.rego can have two kinds of tests: `test_` rules in NAME_test.rego, and examples.
    An example is a file NAME.CASE.yaml with an `input` and the expected messages (`deny` and
    `warn`). Exits with 1 if a test fails, or if the directory has no rules or no tests.

    Examples:

      foretell policy test policies/

      foretell policy test policies/ --record 3b1f… --rule no_deletes -w acme -d api
    """
    if record:
        require_options(workspace=workspace, deployment=deployment)
        plan = PlanRef(DeploymentRef(workspace, deployment), PlanId(record), target)
        rules = read_rules(directory, only_rule=rule)
        inputs = fetch_policy_inputs(Server(server, token), plan)
        for path in asyncio.run(record_examples(make_opa(), directory, rules, inputs)):
            typer.echo(f"saved {path}")

    files = read_suite(directory)
    results = asyncio.run(_run_and_print(files))
    failures = [result for result in results if result.failure]

    # Each rule gets a result for compiling, so a directory without tests would otherwise pass.
    has_only_rules = all(map(is_rule_file, files))
    if has_only_rules and not failures:
        raise InvalidRequest(
            f"{directory} has no tests: for the rule NAME.rego, add `test_` rules in "
            "NAME_test.rego, or an example NAME.CASE.yaml"
        )

    typer.echo(f"{len(results) - len(failures)} of {len(results)} passed")
    if failures:
        raise CommandExit(EXIT_ERROR)


async def _run_and_print(files: Mapping[str, str]) -> list[TestResult]:
    """Run the tests, and print each result as soon as it's available."""
    results = []
    async for result in run_rule_tests(make_opa(), files):
        results.append(result)
        line = f"{result.file}: {result.name}"
        typer.echo(f"FAIL  {line}: {result.failure}" if result.failure else f"pass  {line}")
    return results
