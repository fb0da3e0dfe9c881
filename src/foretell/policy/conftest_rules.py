"""Evaluate a directory of Conftest policies, like `conftest test --all-namespaces`.

A native rule gets one input that describes a whole target. A Conftest policy expects a single
Kubernetes object or Terraform plan instead:

    deny[msg] { input.kind == "Deployment"; … }

So one query evaluates every package once for each added or changed object. A feature that needs
Conftest itself, such as `--data`, is an error, because a policy that uses it would never deny.

Source: Conftest's documentation, "Evaluating Policies", "Exceptions" and "Options".
"""

import asyncio
import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from foretell.errors import ForetellError
from foretell.frozen import Frozen
from foretell.model.plan import JsonObject
from foretell.model.results.change import Action
from foretell.model.results.result import PLAN_KIND
from foretell.policy.rego import FORBIDDEN_FUNCTIONS, Module, RefPath
from foretell.policy.rego_tree import read_module
from foretell.policy.result import RuleResult, parse_rule_result
from foretell.policy.runtime import (
    EvaluationFailed,
    OpaCli,
    RegoDialect,
    RegoError,
    assign_file_names,
    describe_failure,
    dump_input,
    summarize_errors,
)
from foretell.system.cache_keys import Service
from foretell.system.isolation.process import ProcessError
from foretell.system.memory_cache import ContentCache
from foretell.text.nested import find_strings, get_field, get_map, get_maps

RegoFiles = Mapping[str, str]
"""The text of each Rego file, by its path in the directory."""

# Conftest ignores the errors of built-in functions, and policies rely on that: `to_number("100m")`.
_REGO_V1: Final = RegoDialect(is_strict=False)
_REGO_V0: Final = RegoDialect(is_v0=True, is_strict=False)
_MAX_CACHED_DIRECTORIES: Final = 100
_EXCEPTION_RULE: Final = "exception"
_NAME_IN_MESSAGE: Final = re.compile(r"[\w-]++(?>[.:][\w-]++)*+")
"""A word that could be an object's name, such as `web-1`, `example.com` or `system:node`."""
_UNSUPPORTED: Final = {
    **FORBIDDEN_FUNCTIONS,
    "opa.runtime": "rules get no environment variables",
    "data.conftest": "a rendered object has no file",
    "input.stringData": "all values of a Secret are in `input.data`, encoded as base64",
}


class _CompiledDirectory(Frozen):
    """The modules of a directory, or else the errors, each with its file and line."""

    modules: Sequence[Module] = ()
    dialect: RegoDialect = _REGO_V1
    errors: Sequence[str] = ()


class ConftestRules(Service):
    """Checks and evaluates directories. The methods raise ToolUnusable if OPA is missing."""

    def __init__(self, cli: OpaCli) -> None:
        self._cli = cli
        self._directories = ContentCache(max_results=_MAX_CACHED_DIRECTORIES)

    async def list_errors(self, sources: RegoFiles) -> Sequence[str]:
        """Return the reasons why the policies can't be evaluated."""
        return (await self._get_compiled(sources)).errors

    async def evaluate(self, sources: RegoFiles, policy_input: JsonObject) -> RuleResult:
        """Evaluate the policies on the objects or the plan in a native policy input."""
        directory = await self._get_compiled(sources)
        if directory.errors:
            return RuleResult(error=summarize_errors(directory.errors))

        documents = _select_documents(policy_input)
        if not documents:
            return RuleResult()

        query = _build_query(directory.modules)
        try:
            (outputs,) = await self._cli.evaluate(
                assign_file_names(sources.values()), query, dump_input(documents), directory.dialect
            )
        except (EvaluationFailed, ProcessError) as error:
            return RuleResult(error=summarize_errors(_locate_errors(error, sources)))
        return _collect_messages(documents, outputs)

    async def _get_compiled(self, sources: RegoFiles) -> _CompiledDirectory:
        try:
            return await self._directories.call(self._compile, sources)
        except ProcessError as error:  # not cached: OPA itself may have failed
            return _CompiledDirectory(errors=[describe_failure(error)])

    async def _compile(self, sources: RegoFiles) -> _CompiledDirectory:
        """Compile as Rego v1 or else as v0, and check for unsupported features."""
        failures = []
        for dialect in (_REGO_V1, _REGO_V0):
            try:
                modules = await self._compile_as(sources, dialect)
            except EvaluationFailed as error:
                failures.append(error)
            else:
                errors = list(dict.fromkeys(_find_unsupported(modules)))
                return _CompiledDirectory(list(modules.values()), dialect, errors)

        # Report the errors for the syntax that the author used. With the other syntax, OPA
        # rejects every rule, which would hide the real mistake.
        v1_failure, v0_failure = failures
        failure = v0_failure if v1_failure.suggests_rego_v0 else v1_failure
        return _CompiledDirectory(errors=_locate_errors(failure, sources))

    async def _compile_as(self, sources: RegoFiles, dialect: RegoDialect) -> dict[str, Module]:
        """Return the modules by path. Raises EvaluationFailed unless they compile together."""
        # OPA compiles all files before it evaluates a query, even the constant `true`.
        await self._cli.evaluate(assign_file_names(sources.values()), "true", "{}", dialect)

        trees = await asyncio.gather(*(self._cli.parse(text, dialect) for text in sources.values()))
        try:
            return {
                path: read_module(tree, sources[path])
                for path, tree in zip(sources, trees, strict=True)
            }
        except RecursionError:
            raise EvaluationFailed("nested too deeply") from None


def _locate_errors(error: ForetellError, sources: RegoFiles) -> list[str]:
    """Return OPA's errors with the real paths in place of the numbered file names."""
    if not isinstance(error, EvaluationFailed):
        return [describe_failure(error)]

    paths = assign_file_names(sources.keys())
    return [_format_error(paths.get(cause.file), cause) for cause in error.errors]


def _format_error(path: str | None, error: RegoError) -> str:
    message = str(error)
    if "undefined function parse_" in message:
        message += ". Conftest's own functions aren't supported: use yaml.unmarshal"
    return f"{path}, {message}" if path else message


def _find_unsupported(modules: Mapping[str, Module]) -> Iterator[str]:
    """Yield an error for each use of a forbidden function or of a feature that needs Conftest."""
    if not any(module.deny_rules or module.warn_rules for module in modules.values()):
        yield "no file has a `deny`, `violation` or `warn` rule"

    definitions: set[RefPath] = set()
    for module in modules.values():
        definitions.update((*module.package, name) for name in (*module.rules, *module.functions))

    for path, module in modules.items():
        for reference in module.references:
            if reason := _explain_unsupported(reference.path, definitions):
                yield _format_error(path, RegoError(module.find_line(reference), reason))


def _explain_unsupported(path: RefPath, definitions: Iterable[RefPath]) -> str | None:
    name = ".".join(key for key in path if isinstance(key, str))
    for prefix, reason in _UNSUPPORTED.items():
        if f"{name}.".startswith(f"{prefix}."):
            return f"{prefix} isn't supported: {reason}"

    match path:
        case ("input", int() | None, "contents", *_):  # input[_].contents
            return "--combine isn't supported: to compare objects, write a native rule"
        case ("data", *_) if not any(_may_refer_to(path, rule) for rule in definitions):
            return (
                f"no package in the directory defines {name}. Data files (--data) aren't "
                "supported: define the values in a .rego file"
            )
        case _:
            return None


def _may_refer_to(path: RefPath, rule: RefPath) -> bool:
    """Return whether a reference can lead to a rule. A variable matches any name."""
    pairs = zip(path, rule, strict=False)
    return all(key == name or not isinstance(key, str) for key, name in pairs)


def _select_documents(policy_input: JsonObject) -> list[Any]:
    """Return the Terraform plan, and each Kubernetes object that is added or changed."""
    documents = []
    if plan := get_map(policy_input, PLAN_KIND, "proposed"):
        documents.append(plan)

    for kind in policy_input:  # including `AS_RENDERED`
        for change in get_maps(policy_input, kind, "changes"):
            if change.get("action") not in (Action.DELETE, Action.NO_OP):
                documents += get_maps(change, "after")
    return documents


def _build_query(modules: Iterable[Module]) -> str:
    """Return a query that evaluates all packages on each document in the list `input`.

    Its result has one list for each document, with one map for each package. A rule's value is
    wrapped in a list, which is empty if the rule is undefined. For one document and two packages:

        [[{"deny": [["a message"]], "exception": []}, {"warn": [[]]}]]
    """
    entries_by_package = defaultdict[RefPath, set[str]](set)
    for module in modules:
        for rule in (*module.deny_rules, *module.warn_rules, _EXCEPTION_RULE):
            if rule in module.rules:
                entries_by_package[module.package].add(module.format_rule_entry(rule))

    packages = ["{" + ", ".join(sorted(entries)) + "}" for entries in entries_by_package.values()]
    output = f"[{', '.join(packages)}]"
    return f"[output | document := input[_]; output := {output} with input as document]"


def _collect_messages(documents: Sequence[Any], outputs: Sequence[Any]) -> RuleResult:
    """Merge the messages for all documents. `outputs` is the value of the query."""
    denials: list[Any] = []
    warnings: list[Any] = []
    for document, packages in zip(documents, outputs, strict=True):
        for rule, value in _list_rule_values(packages):
            if not isinstance(value, list):
                # This returns a result whose error explains that the rule must be a set.
                return parse_rule_result({rule: [value]}, {})

            entries = warnings if rule.startswith("warn") else denials
            entries += [_add_object_name(entry, document) for entry in value]

    return parse_rule_result({"deny": [_unique(denials)]}, {"warn": [_unique(warnings)]})


def _list_rule_values(packages: Iterable[Mapping[str, list[Any]]]) -> Iterator[tuple[str, Any]]:
    """Yield the name and value of each rule, unless an `exception` of its package exempts it."""
    for rules in packages:
        exempt = set(find_strings(rules.get(_EXCEPTION_RULE)))
        for rule, values in rules.items():
            suffix = rule.partition("_")[2]  # an exception names `deny_root` as "root"
            if rule == _EXCEPTION_RULE or suffix in exempt or not values:
                continue

            # Skip a constant that is only named like a rule, such as `warn_days := 30`.
            value = values[0]
            is_constant = suffix and not isinstance(value, list | dict)
            if not is_constant:
                yield rule, value


def _add_object_name(entry: Any, document: Any) -> Any:
    """Prefix a message that doesn't name its object. Conftest would print the file's name."""
    name = get_field(document, "metadata", "name")
    match entry:
        case str() if name and str(name) not in _NAME_IN_MESSAGE.findall(entry):
            return f"{document.get('kind')}/{name}: {entry}"
        case {"msg": str() as message}:
            return {**entry, "msg": _add_object_name(message, document)}
        case _:
            return entry


def _unique(entries: Iterable[Any]) -> list[Any]:
    return list({json.dumps(entry): entry for entry in entries}.values())
