"""The table of all commands, and the group that imports a command only when it runs.

Importing every command is slow, so `foretell --help` prints the summaries in this table. Each must
equal the first line of its command's docstring, which a test checks.
"""

from importlib import import_module
from typing import Any, Final, NamedTuple

import typer
from typer.core import TyperGroup

from foretell.text.invalid_values import describe_invalid_value
from foretell.text.invisible import escape_invisible


class CommandEntry(NamedTuple):
    """Where a command is defined, and its line in the help.

    Attributes:
        module: A module in `foretell.cli`. It defines one of these: `register(app)`, which adds the
            command, a command group called `app`, or a function named after the command.
    """

    module: str
    summary: str


_COMMANDS_BY_TASK: Final = {
    "Start": {
        "demo": CommandEntry(
            "demo.command", "Try Foretell on an example repository with nine clusters."
        ),
        "init": CommandEntry(
            "init.command",
            "Write foretell.yaml for this repository, and show the first plan.",
        ),
    },
    "See what changes": {
        "plan": CommandEntry(
            "plan.command",
            "Show what your branch or pull request changes in each environment.",
        ),
        "diff": CommandEntry("diff", "Compare Kubernetes manifests and show what changes."),
        "render": CommandEntry(
            "render", "Print the Kubernetes objects of a cluster or an application."
        ),
        "tfplan": CommandEntry("tfplan", "Show, hash and compare Terraform and OpenTofu plans."),
        "drift": CommandEntry(
            "drift", "Find the Terraform stacks that no longer match their files."
        ),
    },
    "Apply what was approved": {
        "apply": CommandEntry(
            "apply.command",
            "Apply exactly the Terraform or OpenTofu plans that were approved.",
        ),
        "approvals": CommandEntry(
            "approvals", "List, show and approve TerraformPlans in Kubernetes."
        ),
    },
    "Configure": {
        "inventory": CommandEntry(
            "inventory.command",
            "Check foretell.yaml, list what it deploys, or send it to a server.",
        ),
        "policy": CommandEntry("policy.app", "Check and test policy rules, and override denials."),
        "agents": CommandEntry(
            "agents", "List the agents: the plug-ins for Helm, Terraform and other tools."
        ),
    },
    "Run and use a server": {
        "serve": CommandEntry("service", "Run the API, the web UI and a worker in one process."),
        "worker": CommandEntry("service", "Run an additional worker for a server."),
        "migrate": CommandEntry("service", "Migrate the database schema."),
        "token": CommandEntry("token", "Create, list and revoke API tokens."),
        "show": CommandEntry("show", "Show a plan that is stored on a server."),
    },
    "Run in Kubernetes": {
        "operator": CommandEntry("operator", "Run the Kubernetes operator for TerraformPlans."),
    },
}
_INTERNAL_COMMANDS: Final = {
    "runner": CommandEntry("runner", "Run one Terraform operation in a Kubernetes Job.")
}
"""The help doesn't list these, because only the operator runs them."""
COMMANDS: Final = {
    name: entry for task in _COMMANDS_BY_TASK.values() for name, entry in task.items()
} | _INTERNAL_COMMANDS
"""All commands by name, in display order."""


class Commands(TyperGroup):
    """The group of all commands."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        # A command is None until `get_command` imports it.
        self.commands = dict.fromkeys(COMMANDS)  # type: ignore[assignment]

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        """Import and return a command, or None if the name is unknown."""
        if cmd_name in self.commands and self.commands[cmd_name] is None:
            self.commands[cmd_name] = _load_command(cmd_name, self.rich_markup_mode)
        return self.commands.get(cmd_name)

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """List the commands by task, without importing them."""
        width = max(map(len, COMMANDS))
        for task, commands in _COMMANDS_BY_TASK.items():
            with formatter.section(task):
                formatter.write_dl(
                    [(name.ljust(width), entry.summary) for name, entry in commands.items()]
                )

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """List the commands first, and then the options."""
        self.format_commands(ctx, formatter)
        records = (option.get_help_record(ctx) for option in self.get_params(ctx))
        with formatter.section("Options"):
            formatter.write_dl(list(filter(None, records)))

    def invoke(self, ctx: Any) -> Any:
        """Run the command. Reword pydantic's errors, which typer prints as they are."""
        try:
            return super().invoke(ctx)
        except typer.BadParameter as error:
            if list_errors := getattr(error.__cause__, "errors", None):
                error.message = escape_invisible(describe_invalid_value(list_errors()[0]))
            raise


def _load_command(name: str, markup_mode: Any) -> Any:
    """Import a command. typer builds it as part of a temporary parent."""
    module = import_module(f"foretell.cli.{COMMANDS[name].module}")
    parent = typer.Typer(rich_markup_mode=markup_mode)
    if hasattr(module, "register"):
        module.register(parent)
    elif hasattr(module, "app"):
        parent.add_typer(module.app, name=name)
    else:
        parent.command(name)(getattr(module, name))

    command = typer.main.get_group(parent).commands[name]
    command.hidden = name in _INTERNAL_COMMANDS
    _hide_argument_types(command)
    return command


def _hide_argument_types(command: Any) -> None:
    """Show an argument as `FILES`, and not as `files... <list[Path]>`, also in subcommands."""
    for parameter in command.params:
        if parameter.param_type_name == "argument":
            parameter.metavar = parameter.metavar or parameter.name.upper()
            # Unlike for an option, typer has no setting that hides the type.
            parameter.display_type_rich = lambda ctx: None

    for subcommand in getattr(command, "commands", {}).values():
        _hide_argument_types(subcommand)
