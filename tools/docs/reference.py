"""Generate the reference pages from the descriptions in the code: `make reference`.

Each page starts with text that is written by hand. Everything after `MARKER` is generated.
"""

import inspect
import json
import re
import tomllib
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from datetime import timedelta
from enum import Enum
from pathlib import Path
from pkgutil import resolve_name
from typing import Any, Literal, get_args, get_origin

import msgspec
import typer
from pydantic import BaseModel, ByteSize
from pydantic.fields import FieldInfo

from foretell.cli.app import app
from foretell.inventory.json_schema import (
    Schema,
    make_model_schema,
    read_docstring_paragraphs,
    read_docstrings,
)
from foretell.inventory.load.schema import InventoryModel
from foretell.model.diagnostic import Diagnostic
from foretell.model.finding import Check
from foretell.policy.input_paths import make_example_input
from foretell.reasons import Consequence, Reason
from foretell.report.document.schema import CommitDocument
from foretell.system import known_versions
from foretell.system.settings import PREFIX, Settings
from foretell.text.durations import format_duration

ROOT = Path(__file__).parents[2]
DIRECTORY = ROOT / "docs" / "reference"
PLAN_SCHEMA = DIRECTORY / "plan.schema.json"
POLICY_INPUT_SCHEMA = DIRECTORY / "policy-input.schema.json"
MARKER = "<!-- `make reference` generates the rest of this page from the code. -->\n"
SERVER_OPTIONS = ("--server", "--token")
"""Options of many commands, which the page explains once."""
MIN_COMMON_USES = 2
"""An option that this many commands describe in the same words is a common one."""
MIN_REPEATED_KEYS = 3
"""A nested map that repeats this many keys of a map around it refers to their descriptions."""
SETTINGS_TITLES = {
    "Github": "GitHub",
    "Gitlab": "GitLab",
    "PlanLimit": "Plans",
    "Tool": "Tools",
}


def _load_entry_points(group: str) -> dict[str, Any]:
    """Return the project's own entry points, without those of installed plug-ins."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    return {name: resolve_name(path) for name, path in project["entry-points"][group].items()}


def _format_entry(name: str, description: str | None, *facts: str) -> str:
    if not description:
        raise ValueError(f"{name} has no description: add one in the code")
    return " ".join(filter(None, (f"- {name}: {description}", *facts)))


def _format_choices(choices: Any) -> str:
    return "One of " + ", ".join(f"`{choice}`" for choice in choices) + "." if choices else ""


def _format_default(value: Any) -> str:
    """Return a sentence with the default as a user would write it, or "" if there is none."""
    match value:
        case Enum():
            text = value.value
        case bool():
            text = json.dumps(value)
        case timedelta():
            text = format_duration(value)
        case ByteSize():
            text = value.human_readable().replace(".0", "")
        case tuple():
            text = ",".join(value)
        case _:
            text = value if isinstance(value, str | int | float | Path) else ""
    return f"Default: `{text}`." if text != "" else ""


def _mark_code(text: str) -> str:
    """Put options and environment variables in backticks, unless they are in code already."""
    pattern = r"(`[^`]*`)|--[a-z-]+|\b[A-Z]+_[A-Z_]+\b"
    return re.sub(pattern, lambda match: match[1] or f"`{match[0]}`", text)


def _format_option(option: Any) -> str:
    is_argument = option.param_type_name == "argument"
    names = [option.metavar or option.name.upper()] if is_argument else [*option.opts]
    default = _format_default(option.default or None) if not option.secondary_opts else ""
    if isinstance(option.show_default, str):
        default = f"Default: {option.show_default}."
    annotation = option.type_descriptor.annotation
    is_enum = isinstance(annotation, type) and issubclass(annotation, Enum)
    choices = _format_choices([member.value for member in annotation] if is_enum else ())
    names += option.secondary_opts
    label = ", ".join(f"`{name}`" for name in names)
    description = " ".join(filter(None, (option.help, choices)))
    return _format_entry(label, _mark_code(description), _mark_code(default))


def _list_commands(command: Any, name: str) -> Iterator[tuple[str, Any]]:
    if command.hidden:
        return

    is_group = hasattr(command, "list_commands")
    if not is_group or (command.invoke_without_command and name != "foretell"):
        yield name, command
    for child in command.list_commands(None) if is_group else ():
        yield from _list_commands(command.get_command(None, child), f"{name} {child}")


def _format_options(command: Any) -> dict[str, str]:
    """Return the entry of each option by its name."""
    options = (item for item in command.params if not item.hidden)
    return {o.opts[0]: _format_option(o) for o in options if o.opts[0] not in SERVER_OPTIONS}


def _format_help(text: str) -> Iterator[str]:
    """Yield the paragraphs of a command's help, and then its examples as a code block.

    Examples without any option are left out, since the heading and the arguments show as much.
    """
    description, *examples = re.split(r"\n\nExamples?:", inspect.cleandoc(text))
    for paragraph in description.split("\n\n"):
        yield "\n" + _mark_code(" ".join(paragraph.split()))

    if examples and " -" in examples[0]:
        commands = [line.strip() for line in examples[0].splitlines() if line]
        yield from ("\n```sh", *commands, "```")


def format_commands() -> Iterator[str]:
    commands = dict(_list_commands(typer.main.get_command(app), "foretell"))
    entries = {name: _format_options(command) for name, command in commands.items()}
    counts = Counter(item for options in entries.values() for item in options.items())
    common = {
        option: entry
        for (option, entry), count in reversed(counts.most_common())
        if option.startswith("--") and count >= MIN_COMMON_USES
    }
    yield from ("\n## Common options\n", *sorted(common.values()))
    for name, command in commands.items():
        yield f"\n## {name}"
        yield from _format_help(command.help)
        shared = [option for option, entry in entries[name].items() if common.get(option) == entry]
        lines = [entry for option, entry in entries[name].items() if option not in shared]
        if shared:
            names = ", ".join(f"`{option}`" for option in shared)
            lines.append(f"- [Common options](#common-options): {names}")
        if lines:
            yield from ("", *lines)


def _format_setting(name: str, field: FieldInfo, description: str | None) -> str:
    choices = get_args(field.annotation) if get_origin(field.annotation) is Literal else ()
    default = _format_default(field.default)
    return _format_entry(
        f"`{PREFIX}{name.upper()}`", description, _format_choices(choices), default
    )


def format_settings() -> Iterator[str]:
    names: dict[str, Any] = {
        group.__name__.removesuffix("Settings"): group for group in Settings.__bases__
    }
    sections = {SETTINGS_TITLES.get(name, name): [group] for name, group in names.items()}
    sections["Agents"] = list(_load_entry_points("foretell.agent_settings").values())
    for title, groups in sections.items():
        yield f"\n## {title}\n"
        for group in groups:
            descriptions = read_docstrings(group)
            for name, field in group.model_fields.items():
                yield _format_setting(name, field, descriptions.get(name))


def _find_keys(schema: Schema) -> Schema | None:
    """Return the schema of a map with fixed keys, also if it's optional or in a list or a map."""
    if "properties" in schema:
        return None if schema["properties"].keys() == set(Check) else schema

    # A value can be a map, or a list as its short form. Only the map has all keys.
    variants = sorted(schema.get("anyOf", ()), key=lambda variant: "properties" not in variant)
    children = (*variants, schema.get("items"), schema.get("additionalProperties"))
    return next(filter(None, (_find_keys(c) for c in children if isinstance(c, dict))), None)


def _find_repeated_keys(schema: Schema, original: Schema) -> list[str]:
    """Return the keys that two maps define in the same way, unless there are only a few."""
    keys = [
        key
        for key, value in schema["properties"].items()
        if original["properties"].get(key) == value
    ]
    return keys if len(keys) >= MIN_REPEATED_KEYS else []


def _format_keys(
    schema: Schema, seen: dict[str, str], parents: tuple[tuple[str, Schema], ...] = ()
) -> Iterator[str]:
    """Yield a nested list of keys, which describes a repeated group of keys only once.

    Args:
        seen: A label for each map whose keys are listed already.
        parents: The maps around `schema`, outermost first, each with the key that leads inward.
    """
    indent = "    " * len(parents)
    path = [key for key, _ in parents]
    repeated: list[str] = []
    for depth, (_, parent) in enumerate(parents):
        if repeated := _find_repeated_keys(schema, parent):
            names = ", ".join(f"`{key}`" for key in repeated)
            location = f"in `{'.'.join(path[:depth])}`" if depth else "at the top level"
            yield indent + _format_entry(names, f"As {location}.")
            break

    for key, value in schema["properties"].items():
        if key in repeated:
            continue

        name = f"**`{key}`**" if key in schema.get("required", ()) else f"`{key}`"
        facts = [_format_choices(value.get("enum")), _format_default(value.get("default"))]
        nested = _find_keys(value)
        identity = json.dumps(nested and nested["properties"])
        if nested and identity in seen:
            nested, facts = None, [f"Same keys as {seen[identity]}."]
        yield indent + _format_entry(name, value.get("description"), *facts)
        if nested:
            seen[identity] = f"`{'.'.join((*path, key))}`" if path else f"the top-level `{key}`"
            yield from _format_keys(nested, seen, (*parents, (key, schema)))


def format_inventory() -> Iterator[str]:
    yield ""
    yield from _format_keys(make_model_schema(InventoryModel), {})


def format_agents() -> Iterator[str]:
    names: dict[type[BaseModel], list[str]] = {}
    for name, agent in _load_entry_points("foretell.agents").items():
        names.setdefault(agent.config_reader.model, []).append(name)
    for model, types in sorted(names.items(), key=lambda item: item[0].__base__ in names):
        schema = make_model_schema(model)
        yield f"\n## {' and '.join(types)}\n"
        if (base := model.__base__) in names:
            yield f"The keys of [`{names[base][0]}`](#{'-and-'.join(names[base])}), and:\n"
            for key in make_model_schema(base)["properties"]:
                del schema["properties"][key]
        yield from _format_keys(schema, {})


def format_checks() -> Iterator[str]:
    """Yield a section for each check. The last paragraph of its docstring is the fix."""
    descriptions = read_docstring_paragraphs(Check)
    for check in Check:
        *paragraphs, fix = descriptions[check.name]
        if not paragraphs:
            raise ValueError(f"{check} needs a paragraph for the problem and one for the fix")
        # In a docstring, each item of a list is a paragraph.
        problem = re.sub(r"(?m)^(- .*)\n(?=\n- )", r"\1", "\n\n".join(paragraphs))
        yield f"\n### {check}\n\n{problem}\n\n**Fix:** {fix}"


def format_reasons() -> Iterator[str]:
    """Yield a section for each reason. Its docstring has a cause, an example and a fix."""
    examples = [Diagnostic(reason, "") for reason in Reason]
    sections = {
        "Reasons for an Unknown result": [x.reason for x in examples if x.hides_objects],
        "Reasons for an assumption": [x.reason for x in examples if x.is_assumption],
        "Reasons for a warning": [x.reason for x in examples if x.is_warning],
        "Reasons for a note": [x.reason for x in examples if x.is_note],
    }
    yield from format_consequences()

    descriptions = read_docstring_paragraphs(Reason)
    for title, reasons in sections.items():
        yield f"\n## {title}"
        for reason in reasons:
            cause, example, fix = descriptions[reason.name]
            yield f"\n### {reason}\n\n{cause}\n\nExample: {example}\n\n**Fix:** {fix}"


def format_consequences() -> Iterator[str]:
    """Yield a table with a row for each group of reasons that have the same effects."""
    rows = defaultdict[str, list[str]](list)
    for reason in Reason:
        consequences = reason.consequences
        headline = risk = rules = "No effect"
        if Consequence.UNKNOWN_IF_EMPTY in consequences:
            headline = "Usually Unknown if no object changes"
        if Consequence.OUTSIDE_DIFF in consequences:
            headline = 'Never "No changes"'
        if Consequence.REVIEW in consequences:
            risk = "`review`"
        if Consequence.UNKNOWN in consequences:
            headline = "Unknown, or partly unknown"
            risk = "`unknown`"
        if Consequence.INCOMPLETE_INPUT in consequences:
            rules = "Don't pass"
        rows[f"{headline} | {risk} | {rules}"].append(f"[{reason}](#{reason})")

    yield "\n## Effect of each reason\n"
    yield "| Reasons | Headline | Lowest risk | Mandatory rules |\n|---|---|---|---|"
    # The largest group is too long to list, and has the effects that a reader expects.
    usual_effects = max(rows, key=lambda effects: len(rows[effects]))
    for effects, links in rows.items():
        if effects != usual_effects:
            yield f"| {', '.join(links)} | {effects} |"
    yield f"| All others | {usual_effects} |"


def format_limits() -> Iterator[str]:
    """Yield the tables of `limits.toml`, with the values of the constants that it names."""
    sections = tomllib.loads(Path(__file__).with_name("limits.toml").read_text())
    for title, rows in sections.items():
        yield f"\n## {title}\n\n| Subject | Limit | Remedy |\n|---|---|---|"
        for row in rows:
            yield re.sub(
                r"\{(\S+?)(?: (bytes|seconds))?\}", _format_limit, f"| {' | '.join(row)} |"
            )


def _get_default(struct: type[msgspec.Struct], name: str) -> Any:
    return next(field.default for field in msgspec.structs.fields(struct) if field.name == name)


def _format_limit(match: re.Match[str]) -> str:
    module, _, path = match[1].partition(":")
    name, _, field = path.partition(".")
    value = resolve_name(f"foretell.{module}:{name}")
    if field:
        value = _get_default(value, field) if isinstance(value, type) else getattr(value, field)

    if match[2] == "seconds":
        value = timedelta(seconds=value)
    if isinstance(value, timedelta):
        return format_duration(value)
    if match[2] == "bytes":
        size = ByteSize(value).human_readable(decimal=value % 1000 == 0, separator=" ")
        return size.replace(".0", "")
    return f"{value:,}"


def format_versions() -> Iterator[str]:
    yield "\n| Tool | Newest compared release | Release that the tests run |\n|---|---|---|"
    for known in known_versions.ALL:
        yield f"| {known.name} | {known.newest} | {known.tested or 'None: only its CRDs'} |"


PAGES: dict[str, Callable[[], Iterator[str]]] = {
    "agents.md": format_agents,
    "commands.md": format_commands,
    "findings.md": format_checks,
    "inventory.md": format_inventory,
    "limits.md": format_limits,
    "settings.md": format_settings,
    "unknown.md": format_reasons,
    "versions.md": format_versions,
}


def generate_page(name: str) -> str:
    """Return the page with an up-to-date generated part."""
    introduction, _ = (DIRECTORY / name).read_text().split(MARKER)
    return introduction + MARKER + "\n".join(PAGES[name]()) + "\n"


def generate_plan_schema() -> str:
    """Return the JSON Schema for the output of a local `foretell plan -o json`."""
    dialect = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
    return json.dumps(dialect | msgspec.json.schema(CommitDocument), indent=2) + "\n"


def generate_policy_input_schema() -> str:
    """Return the JSON Schema of a rule's `input`, in the newest dialect that OPA reads."""
    dialect = {"$schema": "http://json-schema.org/draft-07/schema#"}
    schema = _describe_shape(make_example_input())
    keys = schema["properties"]
    for name in ("current_version", "proposed_version"):
        keys[name] = {"anyOf": [keys[name], {"type": "null"}]}
    return json.dumps(dialect | schema, indent=2) + "\n"


def _describe_shape(example: object) -> Schema:
    """Return a schema with an example's keys and lists. An empty map stands for any value."""
    match example:
        case dict() if example:
            properties = {key: _describe_shape(value) for key, value in sorted(example.items())}
            return {"type": "object", "properties": properties}
        case [element, *_]:
            return {"type": "array", "items": _describe_shape(element)}
        case _:
            return {}


if __name__ == "__main__":
    for page in PAGES:
        (DIRECTORY / page).write_text(generate_page(page))
    PLAN_SCHEMA.write_text(generate_plan_schema())
    POLICY_INPUT_SCHEMA.write_text(generate_policy_input_schema())
