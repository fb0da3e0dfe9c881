"""Write stacks as the lines of `discovery.stacks`, for people to correct.

Each option is written as a template, such as `env/{{ environment.name }}.tfvars`. The most common
template of the repository stands at the top. A directory or an environment repeats an option only
if it needs another value.
"""

import json
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from foretell.discovery.names import read_stack_names, read_unit_names
from foretell.discovery.suggestions import format_flow
from foretell.discovery.terraform.listed import UNNAMED_ENVIRONMENT, make_template_variables
from foretell.discovery.terraform.variants import FoundStack
from foretell.text.nested import map_strings

_NO_OPTIONS: Mapping[str, Any] = {
    "workspace": None,
    "varFiles": [],
    "vars": {},
    "backendFiles": [],
    "backendConfig": {},
}
_TEMPLATE_FIELDS = ("directory.path", "environment.name", "resource.name", "directory.name")


def format_stack_list(stacks_by_directory: Mapping[str, Sequence[FoundStack]]) -> list[str]:
    """Return the lines below `stacks:`. An ambiguous directory is only a comment."""
    all_stacks = [stack for stacks in stacks_by_directory.values() for stack in stacks]
    shared = _choose_options(all_stacks, _NO_OPTIONS)
    changed = _list_differences(_NO_OPTIONS, shared)
    lines = [f"{key}: {format_flow(value)}" for key, value in changed.items()]
    lines.append("paths:")
    for directory, stacks in sorted(stacks_by_directory.items()):
        line = format_directory_line(directory, stacks, shared)
        if ambiguities := [entry for stack in stacks for entry in stack.variant.ambiguities]:
            ambiguity = " ".join(ambiguities[0].text.split())
            lines += [f"  # {ambiguity} Correct the next line, and remove its `#`.", f"  # {line}"]
        else:
            lines.append(f"  {line}")
    return lines


def format_directory_line(
    directory: str, stacks: Sequence[FoundStack], shared: Mapping[str, Any] = _NO_OPTIONS
) -> str:
    """Return a directory's line, such as `db: [dev, prod]`. `shared` are the list's own options."""
    return f"{format_flow(directory or '.')}: {format_flow(describe_directory(stacks, shared))}"


def describe_directory(
    stacks: Sequence[FoundStack], shared: Mapping[str, Any] = _NO_OPTIONS
) -> Any:
    """Return the value of a directory's line."""
    options = _choose_options(stacks, shared)
    environments: list[Any] = []
    for stack in stacks:
        own = _list_differences(options, _choose_options([stack], options))
        environments.append({"name": _label(stack), **own} if own else _label(stack))
    changed = _list_differences(shared, options)
    return {"environments": environments, **changed} if changed else environments


def _label(stack: FoundStack) -> str:
    """The resource is left out if the directory's path has it."""
    environment, resource = stack.names.environment or UNNAMED_ENVIRONMENT, stack.names.cluster
    in_path = (read(stack.directory).cluster for read in (read_stack_names, read_unit_names))
    is_in_path = not resource or resource in in_path
    return environment if is_in_path else f"{environment}/{resource}"


def _choose_options(stacks: Sequence[FoundStack], inherited: Mapping[str, Any]) -> dict[str, Any]:
    """Return for each option the value that is right for most stacks. `inherited` wins a tie."""
    chosen = {}
    for key, inherited_value in inherited.items():
        votes = Counter({json.dumps(inherited_value): 0})
        for stack in stacks:
            spellings = map(json.dumps, _list_spellings(stack, key))
            votes.update(dict.fromkeys(spellings, 1))
        chosen[key] = json.loads(max(votes, key=votes.__getitem__))
    return chosen


def _list_spellings(stack: FoundStack, key: str) -> list[Any]:
    """Return the ways to write an option of a stack, the most general one first."""
    variant = stack.variant
    value = {
        "workspace": variant.workspace,
        "varFiles": [format_listed_path(stack.directory, path) for path in variant.var_files],
        "vars": dict(variant.values),
        "backendFiles": [
            format_listed_path(stack.directory, path) for path in variant.backend_files
        ],
        "backendConfig": dict(variant.backend_values),
    }[key]
    variables = make_template_variables(stack.directory, stack.names)
    fields_by_text = {}
    for field in reversed(_TEMPLATE_FIELDS):
        variable, attribute = field.split(".")
        if (text := variables[variable][attribute]) not in ("", "."):
            fields_by_text[text] = field
    environment = {variables["environment"]["name"]: "environment.name"}
    return [_insert_fields(value, fields_by_text), _insert_fields(value, environment), value]


def _insert_fields(value: Any, fields_by_text: Mapping[str, str]) -> Any:
    """Replace whole words with the fields that have them: `prod` with `{{ environment.name }}`."""
    texts = "|".join(map(re.escape, sorted(fields_by_text, key=len, reverse=True)))
    word = re.compile(rf"(?<![A-Za-z0-9])(?:{texts})(?![A-Za-z0-9])")

    def format_field(match: re.Match[str]) -> str:
        return f"{{{{ {fields_by_text[match[0]]} }}}}"

    return map_strings(value, lambda text: word.sub(format_field, text))


def format_listed_path(directory: str, path: str) -> str:
    """Return a file as a list names it: from its directory, or else from the top."""
    is_inside = not directory or path.startswith(f"{directory}/")
    return path.removeprefix(f"{directory}/") if is_inside else f"/{path}"


def _list_differences(inherited: Mapping[str, Any], options: Mapping[str, Any]) -> dict[str, Any]:
    """Return what to write to get `options`. Maps are merged, and null removes a key."""
    differences: dict[str, Any] = {}
    for key in (*options, *sorted(inherited.keys() - options.keys())):
        old, new = inherited.get(key), options.get(key)
        if isinstance(old, dict) and isinstance(new, dict) and old != new:
            differences[key] = _list_differences(old, new)
        elif old != new:
            differences[key] = new
    return differences
