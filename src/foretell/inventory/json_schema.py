"""Generate the JSON Schema of inventory files, with which editors complete and check them.

The descriptions are the docstrings of the models' fields. The schema accepts every valid inventory,
but only `load` finds all errors.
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
from foretell.model.inventory import TYPES_WITHOUT_PLAN

Schema = dict[str, Any]
_DYNAMIC: Final = {"$ref": "#/definitions/dynamic"}
_DYNAMIC_VALUES: Final = [
    {"type": "string", "pattern": r"\{\{|\{%", "description": "A template."},
    *(
        {
            "type": "object",
            "properties": {
                kind: {"type": "string", "description": f"The {source} that has the secret."},
                "placeholder": {"description": "The format of the text that charts get instead."},
            },
            "required": [kind],
            "additionalProperties": False,
        }
        for kind, source in (("env", "environment variable"), ("file", "file"))
    ),
    {"type": "null"},
]
"""What can take the place of any value in an agent's config. Null removes a key."""


class _ConfigReader(Protocol):
    model: type[BaseModel]
    secret_paths: Sequence[tuple[str, ...]]


@runtime_checkable
class _HasConfigReader(Protocol):
    config_reader: _ConfigReader


def make_inventory_schema(agents: InstalledAgents) -> Schema:
    """Return the schema (draft 7), with the config of each installed agent."""
    schema, configs = make_model_schema(InventoryModel), dict(_make_config_schemas(agents))
    references = {name: {"$ref": f"#/definitions/{name}"} for name in configs}
    agent = schema["properties"]["jobAgents"]["items"]
    agent["properties"]["type"]["enum"] = sorted({*configs, *TYPES_WITHOUT_PLAN})
    agent["allOf"] = [
        {"if": _match_types([name]), "then": {"properties": {"config": reference}}}
        for name, reference in references.items()
    ]
    # Selectors choose a deployment's agent, so its config can be that of any type.
    any_config = {"properties": {"jobAgentConfig": {"anyOf": list(references.values())}}}
    overrides = {"properties": {"overrides": {"additionalProperties": any_config}}}
    has_unknown_config = {"contains": _match_types(TYPES_WITHOUT_PLAN)}
    return {
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "Foretell inventory",
        **schema,
        "if": {"properties": {"jobAgents": has_unknown_config}, "required": ["jobAgents"]},
        "else": {"properties": {"deployments": {"items": any_config}, "discovery": overrides}},
        "definitions": {"dynamic": {"anyOf": _DYNAMIC_VALUES}, **configs},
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
    """Allow templates and references below `schema`, and missing keys, because configs merge."""

    def widen(value: Schema, key: str = "") -> Schema:
        paths = [path[1:] for path in secret_paths if path[:1] == (key,)]
        notes: Schema = {
            name: value.pop(name) for name in ("description", "default") if name in value
        }
        literals = [] if () in paths else [_allow_dynamic_values(value, paths)]
        return {**notes, "anyOf": [*literals, _DYNAMIC]}

    schema.pop("required", None)
    for key, value in schema.get("properties", {}).items():
        schema["properties"][key] = widen(value, key)
    for keyword in ("items", "additionalProperties"):
        if isinstance(schema.get(keyword), dict):
            schema[keyword] = widen(schema[keyword])
    for option in schema.get("anyOf", ()):
        _allow_dynamic_values(option, secret_paths)
    return schema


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
    def field_title_should_be_set(self, schema: Any) -> bool:
        return False

    def timedelta_schema(self, schema: Any) -> Schema:
        return {"type": "string", "pattern": r"^(\d+h)?(\d+m)?(\d+s)?$"}

    def default_schema(self, schema: Any) -> Schema:
        """Keep only the defaults that tell something, and that an editor can insert as they are."""
        default, result = schema.get("default"), self.generate_inner(schema["schema"])
        is_useful = default != "" and isinstance(default, str | int)
        return {**result, "default": default} if is_useful else result

    def model_schema(self, schema: Any) -> Schema:
        result, model = super().model_schema(schema), schema["cls"]
        for keyword in ("title", "description"):  # a class is described for developers
            result.pop(keyword, None)
        properties = result["properties"]
        for owner in reversed(model.__mro__[: model.__mro__.index(BaseModel)]):
            for name, text in read_docstrings(owner).items():
                properties[model.model_fields[name].alias or name]["description"] = text
        if "checks" in properties:
            severity = properties["checks"]["additionalProperties"]
            severities = {"enum": [*severity["enum"], False]}  # YAML 1.1 reads `off` as false
            properties["checks"]["properties"] = {check.value: severities for check in Check}
            properties["checks"]["additionalProperties"] = False
        return result


def read_docstrings(owner: type) -> dict[str, str]:
    """Return the docstring of each attribute that the class itself defines, in one line.

    pydantic can do this too, but it would parse the source whenever a model is imported.
    """
    return {name: " ".join(texts) for name, texts in read_docstring_paragraphs(owner).items()}


def read_docstring_paragraphs(owner: type) -> dict[str, list[str]]:
    """Return the paragraphs of each attribute's docstring, each in one line."""
    body = _parse_classes(inspect.getmodule(owner)).get(owner.__name__, [])
    return {
        ast.unparse(field.target if isinstance(field, ast.AnnAssign) else field.targets[0]): [
            " ".join(paragraph.split()) for paragraph in str(text.value.value).split("\n\n")
        ]
        for field, text in pairwise(body)
        if isinstance(field, ast.AnnAssign | ast.Assign)
        and isinstance(text, ast.Expr)
        and isinstance(text.value, ast.Constant)
    }


@cache
def _parse_classes(module: Any) -> dict[str, list[ast.stmt]]:
    nodes = ast.parse(inspect.getsource(module)).body
    return {node.name: node.body for node in nodes if isinstance(node, ast.ClassDef)}
