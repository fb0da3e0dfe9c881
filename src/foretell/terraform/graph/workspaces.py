"""Find out from a module's code whether it depends on the workspace, and which ones it expects.

Workspaces aren't declared anywhere, but the code often names them:

    terraform.workspace == "prod"                  `prod` is one of the workspaces
    lookup(local.sizes, terraform.workspace, 1)    the keys of `sizes` are some of them
    local.sizes[terraform.workspace]               the keys are all of them: any other would fail
"""

import re
from collections.abc import Mapping
from typing import Any, Final

from foretell.frozen import Frozen
from foretell.terraform.graph.configuration import ParsedModule, parse_module, read_values
from foretell.terraform.graph.expressions import Evaluator
from foretell.terraform.graph.syntax import get_text, list_attributes, remove_comment_lines
from foretell.terraform.names import AUTO_VAR_FILE

_WORKSPACE: Final = r"\b(?:terraform|tofu)\.workspace\b"
_ALIAS: Final = re.compile(rf'(?>lower\(|replace\(|"\$\{{)*+{_WORKSPACE}(?>, *+"[_-]"|[)}}"])*+')
"""The value of a local that stands for the workspace, such as `lower(terraform.workspace)`."""
_NAME: Final = r"[\w.-]++"
_QUOTED_NAME: Final = f'"({_NAME})"'


class WorkspaceUse(Frozen):
    """The workspaces that the code names. With `is_exhaustive`, it would fail in any other."""

    names: frozenset[str] = frozenset()
    is_exhaustive: bool = False


def find_workspace_use(files: Mapping[str, str]) -> WorkspaceUse | None:
    """Return how the files of a module use the workspace, or None if they don't."""
    if not any(re.search(_WORKSPACE, text) for text in files.values()):
        return None

    # Search again without comments, now that parsing is worth its cost.
    module = parse_module(files)
    code = _get_code(module)
    if not re.search(_WORKSPACE, code):
        return None

    workspace = _make_workspace_pattern(module)
    optional_names = {
        *re.findall(rf"{workspace} *+[=!]= *+{_QUOTED_NAME}", code),
        *re.findall(rf"{_QUOTED_NAME} *+[=!]= *+{workspace}", code),
    }
    required_names: set[str] = set()
    variables = _read_auto_variables(files)
    # Matches `local.a[WORKSPACE` and `var.a, WORKSPACE`, with the `function(` before them, if any.
    lookups = re.findall(rf"(\w++\()?\b(local|var)\.([\w-]++)(\[|, *+){workspace}", code)
    for function, namespace, name, separator in lookups:
        if separator == "[" and function != "try(":
            required_names |= _list_keys(_evaluate(module, variables, namespace, name))
        elif function in ("try(", "lookup(", "contains("):
            optional_names |= _list_keys(_evaluate(module, variables, namespace, name))

    if required_names:
        return WorkspaceUse(frozenset(required_names), is_exhaustive=True)
    return WorkspaceUse(frozenset(optional_names))


def _get_code(module: ParsedModule) -> str:
    """Return the module's expressions, or its whole text if it's invalid, without comment lines."""
    if not module.is_valid:
        return remove_comment_lines(module.text)
    expressions = (get_text(node) for _, node in list_attributes(module.blocks.values()))
    return remove_comment_lines("\n".join(expressions))


def _make_workspace_pattern(module: ParsedModule) -> str:
    """Return a regex for `terraform.workspace` and the locals that stand for it."""
    alternatives = [_WORKSPACE]
    for name, node in module.local_expressions.items():
        if _ALIAS.fullmatch(get_text(node)):
            alternatives.append(rf"\blocal\.{re.escape(name)}(?![\w-])")
    return f"(?:{'|'.join(alternatives)})"


def _read_auto_variables(files: Mapping[str, str]) -> dict[str, Any]:
    variables: dict[str, Any] = {}
    for name in sorted(filter(AUTO_VAR_FILE.search, files)):
        variables |= read_values(name, files[name]) or {}
    return variables


def _evaluate(module: ParsedModule, variables: Mapping[str, Any], namespace: str, name: str) -> Any:
    """Return the value of `local.NAME` or `var.NAME`, or None if it has none."""
    scope = Evaluator(local_expressions=module.local_expressions)
    if namespace == "local":
        return scope.evaluate(module.local_expressions.get(name))

    if name in variables:
        return variables[name]
    declaration = module.select("variable").get(name)
    return scope.evaluate(declaration.attributes.get("default")) if declaration else None


def _list_keys(value: Any) -> set[str]:
    """Return the keys of a map, or the elements of a list, that can be names of workspaces."""
    if not isinstance(value, dict | list):
        return set()
    return {key for key in value if isinstance(key, str) and re.fullmatch(_NAME, key)}
