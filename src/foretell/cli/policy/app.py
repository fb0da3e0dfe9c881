"""The commands of `foretell policy`."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any

import typer

from foretell.cli.client import DeploymentRef, open_client
from foretell.cli.options import (
    DEFAULT_SERVER,
    EXIT_DENIED,
    EXIT_ERROR,
    CommandExit,
    DeploymentOption,
    Server,
    ServerOption,
    TokenOption,
    WorkspaceOption,
    require_options,
)
from foretell.cli.policy.inputs import (
    PlanRef,
    PolicyInput,
    fetch_policy_inputs,
    record_examples,
)
from foretell.cli.repository import add_discovered_items, find_default_files
from foretell.engine.agent.registry import has_plugin_agents
from foretell.engine.outcomes.rules import evaluate_rules
from foretell.errors import InvalidRequest
from foretell.inventory.load import has_inventory, load_inventory, make_policy_scope
from foretell.inventory.load.schema import DEFAULT_FILE
from foretell.inventory.selectors import make_matcher
from foretell.model.inventory import Inventory, Policy, PolicyRule
from foretell.model.plan import PlanId, PlanRequest
from foretell.model.target import select_agents, select_targets
from foretell.model.verdict import (
    Verdict,
    VerdictStatus,
    find_rules,
    list_rules,
    make_errored_verdicts,
)
from foretell.policy.opa import Opa
from foretell.policy.suite import EXAMPLE_SUFFIXES, RULE_SUFFIX, is_rule_file
from foretell.policy.suite import run_tests as run_rule_tests
from foretell.system.settings import read_settings
from foretell.system.toolchain import Toolchain
from foretell.text.invisible import escape_invisible

app = typer.Typer(help="Check and test policy rules, and override denials.", no_args_is_help=True)

_MAX_LISTED_TARGETS = 5

Directory = Annotated[
    Path, typer.Argument(help="A directory of rules with their tests and examples.")
]
PlanOption = Annotated[str, typer.Option("--plan", metavar="ID", help="The plan's id.")]
TargetOption = Annotated[
    str,
    typer.Option(
        "--target", metavar="TARGET", help="Only this target: its id, or ENVIRONMENT/RESOURCE."
    ),
]

Files = Annotated[
    list[Path],
    typer.Argument(
        default_factory=find_default_files,
        show_default=DEFAULT_FILE,
        help="Rules (.rego) or inventory files, or directories of either.",
    ),
]


def _make_opa() -> Opa:
    return Opa(Toolchain(read_settings()), has_plugins=has_plugin_agents())


@app.command("check")
def check(files: Files) -> None:
    """Compile rules, and list the targets of policies.

    Shows errors with their line, and exits with 1. A reference to an unknown input field is
    an error, because such a rule never denies anything.

    Examples:

      foretell policy check policies/

      foretell policy check foretell.yaml
    """
    inventory = read_inventory(files, discovers=True)
    policies = [*_read_standalone_policies(files), *inventory.policies]
    rules = [rule for policy in policies for rule in list_rules(policy)]
    for warning in asyncio.run(_make_opa().check(rules)):
        typer.echo(f"warning: {warning}", err=True)
    typer.echo("1 rule is valid" if len(rules) == 1 else f"{len(rules)} rules are valid")
    for policy in inventory.policies:
        typer.echo(_describe_targets(policy, inventory))


def _describe_targets(policy: Policy, inventory: Inventory) -> str:
    """Return a line that counts and lists the targets that the policy applies to.

    A target counts if the policy's selector matches for at least one of the target's agents.
    """
    matches = make_matcher(on_missing_key=True)
    request = PlanRequest(tag="")
    environments, resources = inventory.environments, inventory.resources
    names = []
    total = 0
    for deployment in inventory.deployments:
        for target in select_targets(
            deployment, environments, resources, request=request, matches=matches
        ):
            if target.parent_key:
                continue  # a `part-of` resource gets its parent's policies
            agents = select_agents(deployment, target, inventory.agents, matches)
            scopes = [make_policy_scope(deployment, target, agent) for agent in agents]
            total += bool(scopes)
            if any(matches(policy.selector, scope) for scope in scopes):
                target_name = f"{target.environment.name} / {target.resource.identifier}"
                names.append(f"{deployment.slug} on {target_name}")
    ellipsis = ", …" if len(names) > _MAX_LISTED_TARGETS else ""
    listing = f" ({', '.join(names[:_MAX_LISTED_TARGETS])}{ellipsis})" if names else ""
    return f"policy {policy.name}: {len(names)} of {total} targets{listing}"


@app.command("test")
def run_tests(  # noqa: PLR0913 - a command's options are its parameters
    directory: Directory,
    record: Annotated[
        str,
        typer.Option(
            metavar="ID",
            help="The id of a plan whose masked input is first saved as new test cases.",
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
        for path in asyncio.run(_record_examples(directory, rule, Server(server, token), plan)):
            typer.echo(f"saved {path}")
    files = {
        str(path.relative_to(directory)): read_text(path) for path in find_policy_files(directory)
    }
    if not any(name.endswith(RULE_SUFFIX) for name in files):
        raise InvalidRequest(f"{directory} has no rules (.rego)")
    test_count, failure_count = asyncio.run(_run_tests(files))
    if not failure_count and all(map(is_rule_file, files)):
        raise InvalidRequest(
            f"{directory} has no tests: for the rule NAME.rego, add `test_` rules in "
            "NAME_test.rego, or an example NAME.CASE.yaml"
        )
    typer.echo(f"{test_count - failure_count} of {test_count} passed")
    if failure_count:
        raise CommandExit(EXIT_ERROR)


async def _record_examples(directory: Path, rule: str, server: Server, plan: PlanRef) -> list[Path]:
    names = (str(path.relative_to(directory)) for path in find_policy_files(directory))
    rules = {
        name: read_text(directory / name)
        for name in names
        if is_rule_file(name) and rule in ("", name, name.removesuffix(RULE_SUFFIX))
    }
    if not rules:
        missing = f"rule {rule!r}" if rule else "rules (.rego)"
        raise InvalidRequest(f"{directory} has no {missing}")
    return await record_examples(_make_opa(), directory, rules, fetch_policy_inputs(server, plan))


async def _run_tests(files: Mapping[str, str]) -> tuple[int, int]:
    """Print each test's result, and return the number of tests and of failures."""
    test_count = failure_count = 0
    async for result in run_rule_tests(_make_opa(), files):
        test_count, failure_count = test_count + 1, failure_count + bool(result.failure)
        line = f"{result.file}: {result.name}"
        typer.echo(f"FAIL  {line}: {result.failure}" if result.failure else f"pass  {line}")
    return test_count, failure_count


@app.command("eval")
def evaluate(  # noqa: PLR0913 - a command's options are its parameters
    files: Files,
    plan: PlanOption = "",
    target: TargetOption = "",
    workspace: WorkspaceOption = "",
    deployment: DeploymentOption = "",
    server: ServerOption = DEFAULT_SERVER,
    token: TokenOption = "",
) -> None:
    """Evaluate local rules on a plan that is stored on a server.

    Policies in an inventory apply to the targets that they select. Rules without an inventory
    (.rego) apply to all targets.

    Exits with 1 if a rule fails to evaluate, and with 3 if a mandatory rule denies.

    Example:  foretell policy eval policies/ --plan 3b1f… -w acme -d api
    """
    require_options(workspace=workspace, deployment=deployment, plan=plan)
    plan_ref = PlanRef(DeploymentRef(workspace, deployment), PlanId(plan), target)
    policies = [*_read_standalone_policies(files), *read_inventory(files).policies]
    raise CommandExit(asyncio.run(_evaluate_and_print(Server(server, token), plan_ref, policies)))


async def _evaluate_and_print(server: Server, plan: PlanRef, policies: Sequence[Policy]) -> int:
    """Print every verdict, and return the most severe exit code."""
    codes = {0}
    opa = _make_opa()
    async for policy_input in fetch_policy_inputs(server, plan):
        for verdict in await _evaluate_policies(opa, policies, policy_input):
            codes.add(_choose_exit_code(verdict))
            for line in _describe_verdict(verdict):
                typer.echo(escape_invisible(f"{policy_input.target_name}: {line}"))
    return next(code for code in (EXIT_ERROR, EXIT_DENIED, 0) if code in codes)


async def _evaluate_policies(
    opa: Opa, policies: Sequence[Policy], policy_input: PolicyInput
) -> Sequence[Verdict]:
    rules = find_rules(policies, policy_input.scope, make_matcher(on_missing_key=True))
    if policy_input.error:
        return make_errored_verdicts(rules, policy_input.error)
    return await evaluate_rules(opa, rules, policy_input.document)


def _choose_exit_code(verdict: Verdict) -> int:
    if verdict.status is VerdictStatus.ERRORED:
        return EXIT_ERROR
    return EXIT_DENIED if verdict.blocks else 0


def _describe_verdict(verdict: Verdict) -> Iterator[str]:
    yield from (f"warning from {verdict.rule}: {warning}" for warning in verdict.warnings)
    match verdict.status:
        case VerdictStatus.PASSED:
            yield f"{verdict.rule} passed"
        case VerdictStatus.DENIED:
            yield from (f"denied by {verdict.rule}: {denial.message}" for denial in verdict.denials)
        case VerdictStatus.ERRORED:
            yield f"{verdict.rule} failed to evaluate: {verdict.message}"


@app.command("override")
def override(  # noqa: PLR0913 - a command's options are its parameters
    plan_id: Annotated[str, typer.Argument(help="The plan's id.")],
    rule: Annotated[
        str, typer.Option(metavar="NAME", help="The rule that denied the change.")
    ] = "",
    reason: Annotated[
        str, typer.Option(metavar="TEXT", help="Why the change may be deployed anyway.")
    ] = "",
    target: Annotated[
        str,
        typer.Option(
            "--target",
            metavar="TARGET",
            help="Only this target: its id, or ENVIRONMENT/RESOURCE. Default: all denied targets.",
        ),
    ] = "",
    policy: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="The rule's policy. Needed if several policies use the rule's name.",
        ),
    ] = "",
    workspace: WorkspaceOption = "",
    deployment: DeploymentOption = "",
    server: ServerOption = DEFAULT_SERVER,
    token: TokenOption = "",
) -> None:
    """Override a rule's denial. Records your name and your reason.

    The rule's policy names the role that you need, and how many people have to override. The denial
    stays visible, with everybody who overrode it.

    Example:  foretell policy override 3b1f… --rule freeze --reason "the fix for the outage"
    """
    require_options(workspace=workspace, deployment=deployment, rule=rule, reason=reason)
    body = {"rule": rule, "reason": reason, "target": target, "policy": policy}
    deployment_ref = DeploymentRef(workspace, deployment)
    result = asyncio.run(
        _send_override(Server(server, token), deployment_ref, PlanId(plan_id), body)
    )
    state = "still denied" if result["blocks"] else "denial lifted"
    typer.echo(
        f"Recorded {result['by']}'s override of rule {result['rule']} (policy {result['policy']}): "
        f"{result['given']} of {result['needed']} required overrides, {state}"
    )


async def _send_override(
    server: Server, deployment_ref: DeploymentRef, plan_id: PlanId, body: Mapping[str, str]
) -> Mapping[str, Any]:
    async with open_client(server.url, server.token) as client:
        return await client.override(deployment_ref, plan_id, body)


def _read_standalone_policies(paths: Sequence[Path]) -> list[Policy]:
    """Return one policy per directory for the Rego files that don't belong to an inventory.

    These policies have no selector, so they apply to all targets.
    """
    files = [file for path in paths for file in _find_standalone_rules(path)]
    rules_by_directory: dict[Path, list[PolicyRule]] = {file.parent: [] for file in sorted(files)}
    for file in files:
        rules_by_directory[file.parent].append(PolicyRule(file.name, read_text(file)))
    return [
        Policy(id="", name=str(directory), rules=tuple(rules))
        for directory, rules in rules_by_directory.items()
    ]


def read_inventory(paths: Sequence[Path], *, discovers: bool = False) -> Inventory:
    """Read the inventory from the paths that aren't rules or directories of rules."""
    inventory_paths = [path for path in paths if not _find_standalone_rules(path)]
    if not inventory_paths:
        return Inventory()
    loaded = load_inventory(inventory_paths)
    return (add_discovered_items(loaded, inventory_paths[0]) if discovers else loaded).inventory


def _find_standalone_rules(path: Path) -> list[Path]:
    """Return the Rego files at `path`. A directory with an inventory has no standalone rules."""
    if path.suffix == RULE_SUFFIX:
        return [path]
    if not path.is_dir() or has_inventory(path):
        return []
    return [file for file in find_policy_files(path) if is_rule_file(file.name)]


def find_policy_files(directory: Path) -> list[Path]:
    """Return the rules, tests and examples below a directory, except hidden files."""
    if not directory.is_dir():
        raise InvalidRequest(f"{directory} is not a directory")
    suffixes = (RULE_SUFFIX, *EXAMPLE_SUFFIXES)
    return sorted(
        path
        for path in directory.rglob("*")
        if path.suffix in suffixes and path.is_file()
        if not any(part.startswith(".") for part in path.relative_to(directory).parts)
    )


def read_text(path: Path) -> str:
    """Return the file's text. Raises InvalidRequest if it can't be read."""
    try:
        return path.read_text("utf-8")
    except (OSError, UnicodeDecodeError) as error:
        reason = getattr(error, "strerror", None) or error
        raise InvalidRequest(f"cannot read {path}: {reason}") from error
