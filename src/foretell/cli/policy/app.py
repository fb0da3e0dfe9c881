"""The subcommands of `foretell policy`."""

import typer

from foretell.cli.policy.check import check
from foretell.cli.policy.evaluate import evaluate
from foretell.cli.policy.override import override
from foretell.cli.policy.run_tests import run_tests

app = typer.Typer(help="Check and test policy rules, and override denials.", no_args_is_help=True)
app.command("check")(check)
app.command("test")(run_tests)
app.command("eval")(evaluate)
app.command("override")(override)
