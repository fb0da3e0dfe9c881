"""Generate the JSON Schema of inventory files, with which editors complete and check them.

The descriptions are the docstrings of the models' fields. The schema accepts every valid inventory,
but only `load` finds all errors.

It starts from pydantic's schema of `InventoryModel`, and adds a definition for the config of each
installed agent. Any value in such a config may also be *dynamic*: a template, a secret reference or
null. So `{"type": "integer"}` becomes `{"anyOf": [{"type": "integer"}, _DYNAMIC]}`.
"""

import ast
import inspect
from collections.abc import Collection, Iterator, Sequence
from functools import cache
from itertools import pairwise
from typing import Any, Final, Protocol, runtime_checkable

from pydantic import BaseModel
from pydantic.json_schema import GenerateJsonSchema

from foretell.inventory.load.agent_checks import InstalledAgents
from foretell.inventory.load.schema import InventoryModel
from foretell.model.finding import Check
from foretell.model.inputs.inventory import TYPES_WITHOUT_PLAN

Schema = dict[str, Any]
_DYNAMIC: Final = {"$ref": "#/definitions/dynamic"}


class _ConfigReader(Protocol):
    model: type[BaseModel]
    secret_paths: Sequence[tuple[str, ...]]


@runtime_checkable
class _HasConfigReader(Protocol):
    config_reader: _ConfigReader


def make_inventory_schema(agents: InstalledAgents) -> Schema:
    """Return the schema (draft 7), with the config of each installed agent."""
    schema = make_model_schema(InventoryModel)
    configs = dict(_make_config_schemas(agents))
    references = {name: {"$ref": f"#/definitions/{name}"} for name in configs}

    # A job agent's `type` determines the schema of its `config`.
    job_agent = schema["properties"]["jobAgents"]["items"]
    job_agent["properties"]["type"]["enum"] = sorted({*configs, *TYPES_WITHOUT_PLAN})
    job_agent["allOf"] = [
        {"if": _match_types([name]), "then": {"properties": {"config": reference}}}
        for name, reference in references.items()
    ]

    return {
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "Foretell inventory",
        **schema,
        **_constrain_deployment_configs(list(references.values())),
        "definitions": {"dynamic": _make_dynamic_schema(), **configs},
    }


def _constrain_deployment_configs(agent_configs: list[Schema]) -> Schema:
    """Require each `jobAgentConfig` to fit some agent, since only selectors determine which one.

    If the file has an agent that can't plan, its config has no schema, so anything is allowed.
    """
    any_config = {"properties": {"jobAgentConfig": {"anyOf": agent_configs}}}
    overrides = {"properties": {"overrides": {"additionalProperties": any_config}}}
    has_unknown_config = {"contains": _match_types(TYPES_WITHOUT_PLAN)}
    return {
        "if": {"properties": {"jobAgents": has_unknown_config}, "required": ["jobAgents"]},
        "else": {"properties": {"deployments": {"items": any_config}, "discovery": overrides}},
    }


def _make_dynamic_schema() -> Schema:
    return {
        "anyOf": [
            {"type": "string", "pattern": r"\{\{|\{%", "description": "A template."},
            _make_secret_reference_schema("env", source="environment variable"),
            _make_secret_reference_schema("file", source="file"),
            {"type": "null"},  # removes a key when configs are merged
        ]
    }


def _make_secret_reference_schema(key: str, source: str) -> Schema:
    return {
        "type": "object",
        "properties": {
            key: {"type": "string", "description": f"The {source} that has the secret."},
            "placeholder": {"description": "The format of the text that charts get instead."},
        },
        "required": [key],
        "additionalProperties": False,
    }


def _match_types(names: Collection[str]) -> Schema:
    return {"properties": {"type": {"enum": sorted(names)}}, "required": ["type"]}


def _make_config_schemas(agents: InstalledAgents) -> Iterator[tuple[str, Schema]]:
    for name in agents.list_types():
        if isinstance(agent := agents.find(name), _HasConfigReader):
            reader = agent.config_reader
            yield name, _allow_dynamic_values(make_model_schema(reader.model), reader.secret_paths)
        else:
            yield name, {"type": "object"}


def _allow_dynamic_values(schema: Schema, secret_paths: Sequence[tuple[str, ...]]) -> Schema:
    """Modify `schema` to allow dynamic values below it, and missing keys, because configs merge.

    Args:
        secret_paths: The keys that lead from `schema` to each field that can't be a literal value.
    """
    schema.pop("required", None)
    for key, value in schema.get("properties", {}).items():
        schema["properties"][key] = _widen_field(value, secret_paths, key)
    for keyword in ("items", "additionalProperties"):
        if isinstance(schema.get(keyword), dict):
            schema[keyword] = _widen_field(schema[keyword], secret_paths)
    for option in schema.get("anyOf", ()):
        _allow_dynamic_values(option, secret_paths)
    return schema


def _widen_field(field: Schema, secret_paths: Sequence[tuple[str, ...]], key: str = "") -> Schema:
    """Return a schema for `field` or a dynamic value. List items and map values have no `key`."""
    # These describe the field as a whole, so they move out of the `anyOf`.
    notes: Schema = {name: field.pop(name) for name in ("description", "default") if name in field}

    if (key,) in secret_paths:
        return {**notes, "anyOf": [_DYNAMIC]}

    nested_paths = [path[1:] for path in secret_paths if path[:1] == (key,)]
    return {**notes, "anyOf": [_allow_dynamic_values(field, nested_paths), _DYNAMIC]}


def make_model_schema(model: type[BaseModel]) -> Schema:
    """Return the model's schema without references, which would collide between agents."""
    schema = model.model_json_schema(schema_generator=_Generator)
    definitions = schema.pop("$defs", {})

    def inline(value: Any) -> Any:
        if isinstance(value, list):
            return [inline(item) for item in value]
        if not isinstance(value, dict):
            return value
        target = definitions[value["$ref"].rpartition("/")[2]] if "$ref" in value else {}
        return {key: inline(item) for key, item in (target | value).items() if key != "$ref"}

    return dict(inline(schema))


class _Generator(GenerateJsonSchema):
    """Overrides pydantic's hooks. Their `schema` is pydantic's core schema, not a JSON Schema."""

    def field_title_should_be_set(self, schema: Any) -> bool:
        return False

    def timedelta_schema(self, schema: Any) -> Schema:
        return {"type": "string", "pattern": r"^(\d+h)?(\d+m)?(\d+s)?$"}

    def default_schema(self, schema: Any) -> Schema:
        """Keep a default only if an editor can insert it: a non-empty string, integer or bool."""
        default = schema.get("default")
        result = self.generate_inner(schema["schema"])
        is_useful = default != "" and isinstance(default, str | int)
        return {**result, "default": default} if is_useful else result

    def model_schema(self, schema: Any) -> Schema:
        result = super().model_schema(schema)
        for keyword in ("title", "description"):  # a class's docstring is for developers
            result.pop(keyword, None)

        properties = result["properties"]
        _add_descriptions(properties, schema["cls"])
        if "checks" in properties:
            _list_check_names(properties["checks"])
        return result


def _add_descriptions(properties: Schema, model: type[BaseModel]) -> None:
    """Describe each property with its field's docstring. A subclass overrides its bases."""
    classes = model.__mro__[: model.__mro__.index(BaseModel)]
    for cls in reversed(classes):
        for name, text in read_docstrings(cls).items():
            key = model.model_fields[name].alias or name
            properties[key]["description"] = text


def _list_check_names(checks: Schema) -> None:
    """Restrict the keys of the `checks` setting to the names of the built-in checks."""
    severities = checks["additionalProperties"]["enum"]
    severity = {"enum": [*severities, False]}  # YAML 1.1 reads `off` as false
    checks["properties"] = {check.value: severity for check in Check}
    checks["additionalProperties"] = False


def read_docstrings(cls: type) -> dict[str, str]:
    """Return the docstring of each attribute that the class itself defines, in one line.

    pydantic can do this too, but it would parse the source whenever a model is imported.
    """
    return {name: " ".join(texts) for name, texts in read_docstring_paragraphs(cls).items()}


def read_docstring_paragraphs(cls: type) -> dict[str, list[str]]:
    """Return the paragraphs of each attribute's docstring, each in one line."""
    body = _parse_classes(inspect.getmodule(cls)).get(cls.__name__, [])

    paragraphs_by_name = {}
    for statement, following in pairwise(body):
        match statement:
            case ast.AnnAssign(target=target) | ast.Assign(targets=[target, *_]):
                name = ast.unparse(target)
            case _:
                continue

        if isinstance(following, ast.Expr) and isinstance(following.value, ast.Constant):
            paragraphs = str(following.value.value).split("\n\n")
            paragraphs_by_name[name] = [" ".join(text.split()) for text in paragraphs]
    return paragraphs_by_name


@cache
def _parse_classes(module: Any) -> dict[str, list[ast.stmt]]:
    nodes = ast.parse(inspect.getsource(module)).body
    return {node.name: node.body for node in nodes if isinstance(node, ast.ClassDef)}
