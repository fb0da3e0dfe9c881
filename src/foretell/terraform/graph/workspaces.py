"""Read from a module's code whether it depends on the workspace, and which ones it names."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from foretell.terraform.graph.configuration import (
    AUTO_VAR_FILE,
    ParsedModule,
    parse_module,
    read_values,
)
from foretell.terraform.graph.expressions import Evaluator
from foretell.terraform.graph.syntax import get_text, list_attributes

_WORKSPACE: Final = r"\b(?:terraform|tofu)\.workspace\b"
_ALIAS: Final = re.compile(rf'(?>lower\(|replace\(|"\$\{{)*+{_WORKSPACE}(?>, *+"[_-]"|[)}}"])*+')
_COMMENT_LINE: Final = re.compile(r"(?m)^[ \t]*+(?:#|//)(?!.*\$\{).*")
_NAME: Final = r'"([\w.-]++)"'


@dataclass(frozen=True, slots=True)
class WorkspaceUse:
    """The workspaces that the code names. With `are_all`, it would fail in any other."""

    names: frozenset[str] = frozenset()
    are_all: bool = False


def find_workspace_use(files: Mapping[str, str]) -> WorkspaceUse | None:
    """Return how the files of a module use the workspace, or None if they don't."""
    if not any(re.search(_WORKSPACE, text) for text in files.values()):
        return None
    module = parse_module(files)
    expressions = (get_text(node) for _, node in list_attributes(module.blocks.values()))
    code = _COMMENT_LINE.sub("", "\n".join(expressions) if module.is_valid else module.text)
    if not re.search(_WORKSPACE, code):
        return None
    aliases = (
        rf"|\blocal\.{re.escape(name)}(?![\w-])"
        for name, node in module.local_expressions.items()
        if _ALIAS.fullmatch(get_text(node))
    )
    workspace = f"(?:{_WORKSPACE}{''.join(aliases)})"
    named = {
        *re.findall(rf"{workspace} *+[=!]= *+{_NAME}", code),
        *re.findall(rf"{_NAME} *+[=!]= *+{workspace}", code),
    }
    required, values = set[str](), dict[str, Any]()
    for name in sorted(filter(AUTO_VAR_FILE.search, files)):
        values |= read_values(name, files[name]) or {}
    lookups = re.findall(rf"(\w++\()?\b(local|var)\.([\w-]++)(\[|, *+){workspace}", code)
    for function, kind, name, separator in lookups:
        if separator == "[" and function != "try(":
            required |= _list_keys(module, values, kind, name)
        elif function in ("try(", "lookup(", "contains("):
            named |= _list_keys(module, values, kind, name)
    return WorkspaceUse(frozenset(required or named), bool(required))


def _list_keys(module: ParsedModule, values: Mapping[str, Any], kind: str, name: str) -> set[str]:
    """Return the keys of a local map or of a variable, or the elements of such a list."""
    node = module.local_expressions.get(name)
    if kind == "var":
        variable = module.select("variable").get(name)
        node = variable.attributes.get("default") if variable else None
    value = Evaluator(local_expressions=module.local_expressions).evaluate(node)
    value = values.get(name, value) if kind == "var" else value
    keys = value if isinstance(value, dict | list) else ()
    return {key for key in keys if isinstance(key, str) and re.fullmatch(_NAME, f'"{key}"')}
