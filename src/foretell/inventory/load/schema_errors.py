"""Validate inventory files against `schema.py`, with advice for keys in the wrong place."""

from collections.abc import Sequence

from pydantic import ValidationError

from foretell.errors import Problem
from foretell.frozen import Frozen
from foretell.inventory.load.parsed import ParsedInventory
from foretell.inventory.load.schema import CHART_URL, InventoryModel, is_chart_url
from foretell.inventory.load.source_file import SourceFile
from foretell.inventory.validation import FieldError, describe_field_errors, find_key_parents

_AGENT_KEYS = frozenset(
    {
        *("apiVersions", "backendConfig", "images", "kubeVersion", "namespace", "releaseName"),
        *("substitute", "valuesFiles", "varFiles"),
    }
)
"""The keys of agents' configs that people tend to write elsewhere."""


class ValidatedFiles(Frozen):
    """The items of the valid files, and the problems of all files.

    Attributes:
        workspace: The slug that the files set, or None if none of them does.
    """

    parsed: ParsedInventory
    workspace: str | None
    problems: Sequence[Problem]


def validate_files(sources: Sequence[SourceFile]) -> ValidatedFiles:
    """Validate each file, and check that all of them belong to the same workspace."""
    parsed = ParsedInventory()
    problems: list[Problem] = []
    workspace = None
    workspace_file = None
    for source in sources:
        try:
            model = InventoryModel.model_validate(source.value)
        except ValidationError as error:
            problems += _describe_invalid_file(source, error, is_only_file=len(sources) == 1)
            continue

        parsed.add(source, model)
        if model.workspace is None:
            continue

        if workspace is None:
            workspace = model.workspace
            workspace_file = source.name
        elif model.workspace != workspace:
            message = (
                f"{model.workspace!r} differs from {workspace!r} in {workspace_file}; "
                "an inventory has one workspace"
            )
            problems.append(source.make_problem(("workspace",), message))

    return ValidatedFiles(parsed, workspace, problems)


def _describe_invalid_file(
    source: SourceFile, failure: ValidationError, *, is_only_file: bool
) -> list[Problem]:
    errors = describe_field_errors(failure, InventoryModel)
    if not is_only_file and _has_only_unknown_keys(source, errors):
        message = (
            "not an inventory file, but Foretell reads every YAML file in the directory. "
            "Pass only inventory files, or move this file"
        )
        return [source.make_problem((), message)]

    return [_make_problem(source, error) for error in errors]


def _make_problem(source: SourceFile, error: FieldError) -> Problem:
    problem = source.make_problem(error.path, _advise(error))
    match error.path:
        case ("discovery", "apps", "paths", str(key), *_) if is_chart_url(key):
            if not CHART_URL.fullmatch(key):  # it may have credentials, so only give its line
                return Problem(problem.where, "discovery.apps.paths", problem.message)
    return problem


def _advise(error: FieldError) -> str:
    """Return the error's message, or where its key belongs if only one place has such a key."""
    if error.path == ("discovery", "workspaces"):
        return (
            "unknown key; list the workspaces under `discovery.stacks`, as in "
            '`{workspace: "{{ environment.name }}", paths: {db: [staging, prod]}}`'
        )
    if not error.is_unknown_key:
        return error.message

    key = str(error.path[-1])
    match list(find_key_parents(InventoryModel, key)):
        case [""]:
            return "unknown key here; it belongs at the top of the file"
        case [parent]:
            return f"unknown key here; it belongs under `{parent}`"
        case [] if key in _AGENT_KEYS:
            return (
                "unknown key here; it belongs in the `config` of a job agent, or under "
                "`discovery.overrides.DEPLOYMENT.jobAgentConfig`"
            )
        case _:
            return error.message


def _has_only_unknown_keys(source: SourceFile, errors: Sequence[FieldError]) -> bool:
    """Return whether all top-level keys are unknown, and none looks like a typo."""
    unknown = {
        error.path[0]
        for error in errors
        if error.is_unknown_key and len(error.path) == 1 and not error.is_typo
    }
    return bool(unknown) and unknown == set(source.value)
