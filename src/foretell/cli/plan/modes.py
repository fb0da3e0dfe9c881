"""The modes of `foretell plan`: which options each accepts, and how the help groups them.

To add an option that works only in some modes, list its parameter in `_MODES_BY_OPTION`.
"""

from enum import Enum
from typing import Any, Final

import typer
from typer.core import TyperCommand

from foretell.cli.options import is_on_command_line
from foretell.errors import InvalidRequest


class PlanMode(Enum):
    """A mode of `foretell plan`, with the option that selects it and its heading in the help."""

    LOCAL = ("--local", "Compare two revisions of this repository, without a server")
    SERVER = ("--workspace", "Plan a version on a server")
    ARGO_CD = ("--argocd", "Plan a commit on the Applications of an Argo CD server")

    def __init__(self, option: str, heading: str) -> None:
        self.option = option
        self.heading = heading


_MODES_BY_OPTION: Final = {
    "local": (PlanMode.LOCAL,),
    "file": (PlanMode.LOCAL,),
    "base": (PlanMode.LOCAL, PlanMode.ARGO_CD),
    "head": (PlanMode.LOCAL,),
    "all": (PlanMode.LOCAL,),
    "comment": (PlanMode.LOCAL,),
    "policy_input": (PlanMode.LOCAL,),
    "validate": (PlanMode.LOCAL, PlanMode.ARGO_CD),
    "workspace": (PlanMode.SERVER,),
    "tag": (PlanMode.SERVER, PlanMode.LOCAL),
    "repo": (PlanMode.SERVER, PlanMode.ARGO_CD),
    "sha": (PlanMode.SERVER, PlanMode.ARGO_CD),
    "pr": (PlanMode.SERVER,),
    "server": (PlanMode.SERVER,),
    "token": (PlanMode.SERVER,),
    "wait": (PlanMode.SERVER,),
    "argocd": (PlanMode.ARGO_CD,),
    "target_branch": (PlanMode.ARGO_CD,),
    "ca_file": (PlanMode.ARGO_CD,),
}
"""The modes that accept each mode-specific option, by the name of its parameter in `plan`.

The first mode is the option's main one. If that is the server, the option selects it: `--tag` alone
plans on a server, but `--local --tag` is valid too. The help lists an option under its main mode,
unless it is in one of the groups below.
"""

_EVERYDAY_HEADING: Final = "Everyday options"
_EVERYDAY_OPTIONS: Final = ("base", "head", "deployment", "output")
_OUTPUT_HEADING: Final = "Choose the details and the exit code"
_OUTPUT_OPTIONS: Final = ("context_lines", "detailed_exitcode", "allow_empty")
_HEADING_ORDER: Final = (
    _EVERYDAY_HEADING,
    PlanMode.LOCAL.heading,
    _OUTPUT_HEADING,
    PlanMode.SERVER.heading,
    PlanMode.ARGO_CD.heading,
)


def select_mode(context: typer.Context, *, local: bool, argocd: str) -> PlanMode:
    """Return the mode that the options select.

    Without `--local` or `--argocd`, an option for a server selects that mode. Raises
    InvalidRequest for an option that has no effect in the mode, unless it comes from an environment
    variable.
    """
    modes_by_given_option = {
        name: modes for name, modes in _MODES_BY_OPTION.items() if is_on_command_line(context, name)
    }

    if local:
        mode = PlanMode.LOCAL
    elif argocd:
        mode = PlanMode.ARGO_CD
    elif any(modes[0] is PlanMode.SERVER for modes in modes_by_given_option.values()):
        mode = PlanMode.SERVER
    else:
        mode = PlanMode.LOCAL

    for name, modes in modes_by_given_option.items():
        if mode in modes:
            continue

        option = f"--{name.replace('_', '-')}"
        if local or argocd:
            raise InvalidRequest(f"{option} has no effect with {mode.option}. Remove one of them")
        mode_options = " or ".join(allowed.option for allowed in modes)
        raise InvalidRequest(f"{option} needs {mode_options}")

    return mode


class PlanCommand(TyperCommand):
    """Shows the options of each mode under its own heading, and explains that it takes no path."""

    allow_extra_args = True

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Raise InvalidRequest for an argument that isn't an option."""
        if extra := super().parse_args(ctx, args):
            raise InvalidRequest(
                f"plan takes no path such as {extra[0]}: it finds what your changes affect. To "
                "limit it, pass --deployment NAME. `foretell plan --all` shows the names"
            )
        return extra

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """Write the help for the options, grouped by task, the most common first."""
        sections: dict[str, list[tuple[str, str]]] = {heading: [] for heading in _HEADING_ORDER}
        for option in self.get_params(ctx):
            if record := option.get_help_record(ctx):
                sections.setdefault(_choose_heading(option.name), []).append(record)

        for heading, records in sections.items():
            with formatter.section(heading):
                formatter.write_dl(records)


def _choose_heading(parameter_name: str | None) -> str:
    if parameter_name in _EVERYDAY_OPTIONS:
        return _EVERYDAY_HEADING
    if parameter_name in _OUTPUT_OPTIONS:
        return _OUTPUT_HEADING
    if parameter_name in _MODES_BY_OPTION:
        return _MODES_BY_OPTION[parameter_name][0].heading
    return "In every mode"
