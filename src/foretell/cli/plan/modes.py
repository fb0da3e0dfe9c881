"""The modes of `foretell plan`: which options each accepts, and how the help groups them.

To add an option that works only in some modes, list its parameter in `_MODES_BY_OPTION`.
"""

from enum import Enum
from typing import Any, Final, NamedTuple

import typer
from typer.core import TyperCommand

from foretell.cli.shared.options import is_on_command_line
from foretell.errors import InvalidRequest


class PlanMode(Enum):
    """A mode of `foretell plan`, with the option that selects it and its heading in the help."""

    LOCAL = ("--local", "Compare two revisions of this repository, without a server")
    SERVER = ("--workspace", "Plan a version on a server")
    ARGO_CD = ("--argocd", "Plan a commit on the Applications of an Argo CD server")

    def __init__(self, option: str, heading: str) -> None:
        self.option = option
        self.heading = heading


class _OptionModes(NamedTuple):
    """The modes that accept an option.

    Attributes:
        main: The help lists the option under this mode, unless one of the other headings has it.
            If this is `SERVER`, the option also selects that mode: `--tag` alone plans on a server.
        also: A second mode, as in `--local --tag`.
    """

    main: PlanMode
    also: PlanMode | None = None


_MODES_BY_OPTION: Final = {
    "local": _OptionModes(PlanMode.LOCAL),
    "file": _OptionModes(PlanMode.LOCAL),
    "base": _OptionModes(PlanMode.LOCAL, also=PlanMode.ARGO_CD),
    "head": _OptionModes(PlanMode.LOCAL),
    "all": _OptionModes(PlanMode.LOCAL),
    "comment": _OptionModes(PlanMode.LOCAL),
    "policy_input": _OptionModes(PlanMode.LOCAL),
    "terraform_json": _OptionModes(PlanMode.LOCAL),
    "validate": _OptionModes(PlanMode.LOCAL, also=PlanMode.ARGO_CD),
    "export": _OptionModes(PlanMode.LOCAL),
    "workspace": _OptionModes(PlanMode.SERVER),
    "tag": _OptionModes(PlanMode.SERVER, also=PlanMode.LOCAL),
    "repo": _OptionModes(PlanMode.SERVER, also=PlanMode.ARGO_CD),
    "sha": _OptionModes(PlanMode.SERVER, also=PlanMode.ARGO_CD),
    "pr": _OptionModes(PlanMode.SERVER),
    "environment_selector": _OptionModes(PlanMode.SERVER),
    "resource_selector": _OptionModes(PlanMode.SERVER),
    "server": _OptionModes(PlanMode.SERVER),
    "token": _OptionModes(PlanMode.SERVER),
    "wait": _OptionModes(PlanMode.SERVER),
    "argocd": _OptionModes(PlanMode.ARGO_CD),
    "target_branch": _OptionModes(PlanMode.ARGO_CD),
    "ca_file": _OptionModes(PlanMode.ARGO_CD),
}
"""The mode-specific options, by the name of their parameter in `plan`."""

_SELECTOR_OPTIONS: Final = frozenset({"environment_selector", "resource_selector"})
NAME_HINT: Final = (
    ". Selectors are for a server. To plan one environment or cluster on this machine, pass its "
    "name instead: `foretell plan staging`"
)

_EVERYDAY_HEADING: Final = "Everyday options"
_EVERYDAY_OPTIONS: Final = ("name", "base", "head", "deployment", "output")
_OUTPUT_HEADING: Final = "Choose the details and the exit code"
_OUTPUT_OPTIONS: Final = ("context_lines", "notes", "detailed_exitcode", "allow_empty")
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
    elif any(modes.main is PlanMode.SERVER for modes in modes_by_given_option.values()):
        mode = PlanMode.SERVER
    else:
        mode = PlanMode.LOCAL

    has_selector = not _SELECTOR_OPTIONS.isdisjoint(modes_by_given_option)
    hint = NAME_HINT if has_selector and not argocd else ""
    for name, modes in modes_by_given_option.items():
        if mode in (modes.main, modes.also):
            continue

        option = _spell_option(context, name)
        if local or argocd:
            advice = hint or ". Remove one of them"
            raise InvalidRequest(f"{option} has no effect with {mode.option}{advice}")
        alternative = f" or {modes.also.option}" if modes.also else ""
        raise InvalidRequest(f"{option} needs {modes.main.option}{alternative}{hint}")

    return mode


def _spell_option(context: typer.Context, parameter_name: str) -> str:
    """Return an option as the user has passed it, such as `--no-validate`."""
    prefix = "--no-" if context.params[parameter_name] is False else "--"
    return prefix + parameter_name.replace("_", "-")


def check_name(name: str, mode: PlanMode, *, comment: bool) -> None:
    """Raise InvalidRequest if the other options don't allow `foretell plan NAME`."""
    if not name:
        return
    if comment:
        raise InvalidRequest(
            f"--comment takes no name such as {name!r}, because its check would pass without the "
            "rest of the change. To give one deployment its own comment and check, use -d"
        )
    if mode is not PlanMode.LOCAL:
        selectors = ", --environment-selector or --resource-selector"
        raise InvalidRequest(
            f"a name such as {name!r} works only in a local plan. With {mode.option}, use -d"
            + (selectors if mode is PlanMode.SERVER else "")
        )


class PlanCommand(TyperCommand):
    """Shows the options of each mode under its own heading."""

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
        return _MODES_BY_OPTION[parameter_name].main.heading
    return "In every mode"
