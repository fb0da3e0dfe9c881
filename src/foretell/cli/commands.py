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
        definition: The command's function, or the `typer.Typer` with its subcommands. It's written
            as `MODULE:NAME`, relative to `foretell.cli`.
        command_class: A `TyperCommand` that customizes how a function's options are parsed or
            listed, in the same notation.
    """

    definition: str
    summary: str
    command_class: str | None = None


_COMMANDS_BY_TASK: Final = {
    "Start": {
        "demo": CommandEntry(
            "demo.command:demo",
            "Try Foretell on an example with nine clusters and a Terraform stack.",
        ),
        "init": CommandEntry(
            "init.command:init",
            "Write foretell.yaml for this repository, and show the first plan.",
        ),
    },
    "See what changes": {
        "plan": CommandEntry(
            "plan.command:plan",
            "Show what your branch or pull request changes in each environment.",
            command_class="plan.modes:PlanCommand",
        ),
        "diff": CommandEntry("diff:diff", "Compare Kubernetes manifests and show what changes."),
        "render": CommandEntry(
            "render:render", "Print the Kubernetes objects of a cluster or an application."
        ),
        "tfplan": CommandEntry(
            "tfplan:app", "Show, hash and compare Terraform and OpenTofu plans."
        ),
        "drift": CommandEntry(
            "drift:drift", "Find the Terraform stacks that no longer match their files."
        ),
    },
    "See what is where": {
        "compare": CommandEntry("compare:compare", "Show how two environments or clusters differ."),
        "versions": CommandEntry(
            "versions:versions", "Show the images and chart versions in each environment."
        ),
    },
    "Apply what was approved": {
        "apply": CommandEntry(
            "apply.command:apply",
            "Apply exactly the Terraform or OpenTofu plans that were approved.",
        ),
        "approvals": CommandEntry(
            "approvals:app", "List, show and approve TerraformPlans in Kubernetes."
        ),
    },
    "Configure": {
        "inventory": CommandEntry(
            "inventory.command:app",
            "Check foretell.yaml, list what it deploys, or send it to a server.",
        ),
        "policy": CommandEntry(
            "policy.app:app", "Check and test policy rules, and override denials."
        ),
        "agents": CommandEntry(
            "agents:agents", "List the agents: the plug-ins for Helm, Terraform and other tools."
        ),
    },
    "Run and use a server": {
        "serve": CommandEntry(
            "service:serve", "Run the API, the web UI and a worker in one process."
        ),
        "worker": CommandEntry("service:worker", "Run an additional worker for a server."),
        "migrate": CommandEntry("service:migrate", "Migrate the database schema."),
        "token": CommandEntry("token:app", "Create, list and revoke API tokens."),
        "record": CommandEntry("record:record", "Record on a server that a version is deployed."),
        "show": CommandEntry("show:show", "Show a plan that is stored on a server."),
    },
    "Run in Kubernetes": {
        "operator": CommandEntry(
            "operator:operator", "Run the Kubernetes operator for TerraformPlans."
        ),
    },
}
_INTERNAL_COMMANDS: Final = {
    "runner": CommandEntry(
        "runner:runner",
        "Run one Terraform operation in a Kubernetes Job.",
        command_class="runner:RunnerCommand",
    )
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
    entry = COMMANDS[name]
    definition = _import_name(entry.definition)
    parent = typer.Typer(rich_markup_mode=markup_mode)
    if isinstance(definition, typer.Typer):
        parent.add_typer(definition, name=name)
    else:
        command_class = _import_name(entry.command_class) if entry.command_class else None
        parent.command(name, cls=command_class)(definition)

    command = typer.main.get_group(parent).commands[name]
    command.hidden = name in _INTERNAL_COMMANDS
    _hide_argument_types(command)
    return command


def _import_name(reference: str) -> Any:
    module, _, name = reference.partition(":")
    return getattr(import_module(f"foretell.cli.{module}"), name)


def _hide_argument_types(command: Any) -> None:
    """Show an argument as `FILES`, and not as `files... <list[Path]>`, also in subcommands."""
    for parameter in command.params:
        if parameter.param_type_name == "argument":
            parameter.metavar = parameter.metavar or parameter.name.upper()
            # Unlike for an option, typer has no setting that hides the type.
            parameter.display_type_rich = lambda ctx: None

    for subcommand in getattr(command, "commands", {}).values():
        _hide_argument_types(subcommand)
