"""`foretell tfplan`: show, hash and compare Terraform and OpenTofu plans."""

import asyncio
import gc
import sys
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Final

import msgspec
import typer

from foretell.cli.shared.options import EXIT_CHANGES, EXIT_ERROR, CommandExit
from foretell.cli.terraform.plan_output import ShowOutput, format_plan
from foretell.cli.terraform.secret_options import (
    KeyEnv,
    KeyFile,
    MaskEnvOption,
    MaskPathOption,
    MaskRegexOption,
    Schemas,
    make_masking_rules,
    read_file,
    read_key,
)
from foretell.errors import InvalidRequest
from foretell.terraform.fingerprints import save_fingerprint
from foretell.terraform.plan.compare import compare
from foretell.terraform.plan.findings import list_findings
from foretell.terraform.plan.fingerprint import make_fingerprint
from foretell.terraform.plan.hash import hash_plan
from foretell.terraform.plan.parse import BINARY_PLAN, parse
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.redaction import redact_and_list_secrets
from foretell.terraform.plan.verdict import PlanCategory, PlanVerdict, classify_plan
from foretell.terraform.plan_file import convert_plan_file

_STDIN: Final = "-"

app = typer.Typer(
    help="Show, hash and compare Terraform and OpenTofu plans.",
    no_args_is_help=True,
)
PlanArgument = Annotated[
    str,
    typer.Argument(
        metavar="PLAN",
        help="A plan file, or the output of `terraform show -json` (- for standard input).",
    ),
]
ExecutableOption = Annotated[
    str,
    typer.Option(
        "--bin",
        metavar="PATH",
        help="Name or path of terraform or tofu, for binary plans. Default: the one on PATH.",
    ),
]


class CompareOutput(StrEnum):
    """The output formats of `tfplan compare`."""

    TEXT = "text"
    JSON = "json"


@app.callback()
def disable_gc(context: typer.Context) -> None:
    """Disable the garbage collector, which takes a quarter of the time on large plans."""
    gc.disable()
    context.call_on_close(gc.enable)


@app.command("show")
def show(  # noqa: PLR0913 - a command's options are its parameters
    plan: PlanArgument,
    *,
    output: Annotated[
        ShowOutput, typer.Option("--output", "-o", help="The format of the report.")
    ] = ShowOutput.TEXT,
    detailed_exitcode: Annotated[
        bool,
        typer.Option("--detailed-exitcode", help="Exit with 2 if there are or may be changes."),
    ] = False,
    executable: ExecutableOption = "",
    mask_env: MaskEnvOption = [],  # noqa: B006 - typer copies the list
    mask_regex: MaskRegexOption = [],  # noqa: B006
    mask_path: MaskPathOption = [],  # noqa: B006
    schemas: Schemas = None,
) -> None:
    """Show what a plan does, without its secrets.

    Prints findings, a diff that starts with destructive changes, then counts and a verdict.

    Exit codes: 1 if the plan failed or can't be read, 2 if there are or may be changes (only with
    --detailed-exitcode), otherwise 0.

    Examples:

      terraform show -json plan.bin | foretell tfplan show -

      foretell tfplan show plan.json --output markdown --mask-env DB_PASSWORD
    """
    rules = make_masking_rules(mask_env, mask_regex, mask_path, schemas)
    unmasked_plan = read_plan(plan, executable)
    verdict = classify_plan(unmasked_plan)
    redacted, secrets = redact_and_list_secrets(unmasked_plan, rules, for_policies=False)
    findings = list_findings(unmasked_plan, redacted, rules, secrets)

    _write(format_plan(redacted, verdict, output, findings))
    raise CommandExit(_choose_exit_code(verdict, detailed=detailed_exitcode))


def _choose_exit_code(verdict: PlanVerdict, *, detailed: bool) -> int:
    if verdict.category is PlanCategory.ERRORED:
        return EXIT_ERROR

    may_have_changes = verdict.has_changes is not False  # None means unknown
    return EXIT_CHANGES if detailed and may_have_changes else 0


@app.command("hash")
def print_hash(
    plan: PlanArgument,
    *,
    key_file: KeyFile = None,
    key_env: KeyEnv = "",
    executable: ExecutableOption = "",
) -> None:
    """Print a hash of a plan's changes.

    The same changes have the same hash. If any value differs, even a secret, so does the hash.
    To apply exactly this plan, pass the hash to `foretell apply`.

    Example:  foretell tfplan hash plan.json --plan-key-file plan.key
    """
    from foretell.system.settings import read_settings  # slow to import

    parsed_plan = read_plan(plan, executable)
    key = read_key(key_file, key_env)
    plan_hash = hash_plan(parsed_plan, key)

    # `foretell apply` reads the saved fingerprint to show how a later plan differs.
    save_fingerprint(read_settings().cache_dir, plan_hash, make_fingerprint(parsed_plan, key), key)
    _write(plan_hash + "\n")


@app.command("compare")
def compare_plans(
    first: Annotated[str, typer.Argument(metavar="A", help="The plan that was reviewed.")],
    second: Annotated[str, typer.Argument(metavar="B", help="The plan to compare with it.")],
    *,
    output: Annotated[
        CompareOutput, typer.Option("--output", "-o", help="The format of the report.")
    ] = CompareOutput.TEXT,
    executable: ExecutableOption = "",
) -> None:
    """Check whether two plans make the same changes.

    Prints the addresses and paths that differ, but no values.

    Exit codes: 0 if the changes are the same, 2 if they differ, 1 for an error.

    Example:  foretell tfplan compare reviewed.json fresh.json
    """
    if first == second == _STDIN:
        raise InvalidRequest("only one of the two plans can come from standard input")

    differences = compare(read_plan(first, executable), read_plan(second, executable))
    if output is CompareOutput.JSON:
        rows = [
            {
                "address": difference.address,
                "what": difference.description,
                "paths": difference.paths,
            }
            for difference in differences
        ]
        _write(msgspec.json.encode({"same": not rows, "differences": rows}).decode() + "\n")
    else:
        lines = [str(difference) for difference in differences]
        _write("\n".join(lines or ["Both plans make the same changes."]) + "\n")
    raise CommandExit(EXIT_CHANGES if differences else 0)


def read_plan(source: str, executable: str = "") -> ParsedPlan:
    """Read a plan from a file, or from standard input for "-".

    A binary plan file is read with `executable`, by default terraform or tofu. `terraform init`
    must have run in the current directory or in the plan's directory. Raises InvalidRequest on
    failure.
    """
    content = sys.stdin.buffer.read() if source == _STDIN else read_file(Path(source), "plan")
    if not content.startswith(BINARY_PLAN):
        return _parse_json_plan(content, "standard input" if source == _STDIN else source)

    if source == _STDIN:
        raise InvalidRequest(
            "a binary plan can't come from standard input: pass the name of its file"
        )
    return parse(asyncio.run(convert_plan_file(Path(source), executable)))


def _parse_json_plan(content: bytes, source: str) -> ParsedPlan:
    try:
        return parse(content)
    except InvalidRequest as error:
        raise InvalidRequest(f"{source}: {error}") from None


def _write(text: str) -> None:
    """Write `text` to standard output, without adding a newline."""
    sys.stdout.write(text)
    sys.stdout.flush()
