"""Check and evaluate policy rules with Open Policy Agent (OPA).

A `Rule` is either *native*, one Rego module that reads Foretell's input, or a directory of Conftest
policies, which `conftest_rules.py` handles. Rules are untrusted, and their input can have secrets.

Invariant: a rule passes only if it ran and denied nothing. A native rule goes through these steps,
and a failure in any of them makes its verdict `errored`:

1. `compile` parses it without running it, and rejects `FORBIDDEN_FUNCTIONS` such as `http.send`.
2. `_inspect_module` rejects mistakes that would make it pass silently, and reads of other packages.
3. Only then does `_BatchEvaluator` run it on the input, under the limits in `runtime.py`.

Conftest policies keep Conftest's semantics: a failing built-in function only makes its expression
undefined, and without documents, nothing is evaluated.
"""

import asyncio
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from foretell.errors import InvalidRequest, Problem, ToolUnusable
from foretell.frozen import DERIVED, Frozen
from foretell.model.plan import JsonObject
from foretell.model.verdict import Rule, Verdict, make_errored_verdicts
from foretell.policy.conftest_rules import ConftestRules
from foretell.policy.input import AS_RENDERED
from foretell.policy.input_paths import CONFTEST_HINT, find_undefined_paths
from foretell.policy.rego import FORBIDDEN_FUNCTIONS, Module
from foretell.policy.rego_tree import read_module
from foretell.policy.result import RuleResult, parse_rule_result
from foretell.policy.runtime import (
    LIMITS,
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
from foretell.system.isolation.process import Limits, ProcessError
from foretell.system.memory_cache import ContentCache
from foretell.system.toolchain import Toolchain

_MAX_CACHED_RULES: Final = 1_000

_MAX_FAILED_SOURCES: Final = 1_000


class Inspection(Frozen):
    """The result of checking a module. `module` is None if it doesn't compile."""

    module: Module | None
    errors: Sequence[RegoError] = ()
    warnings: Sequence[RegoError] = ()


@dataclass(frozen=True, slots=True)
class _RuleSource:
    rego: str
    module: Module | None = field(metadata=DERIVED)


class Opa(Service):
    """Implements `Validator` with OPA. Use it in one event loop.

    Set `has_plugins` if third-party agents are installed, whose kinds can have any name.
    """

    def __init__(
        self, toolchain: Toolchain, limits: Limits = LIMITS, *, has_plugins: bool = False
    ) -> None:
        self._has_plugins = has_plugins
        self._cli = OpaCli(toolchain, limits)
        self._conftest = ConftestRules(self._cli)
        self._inspections = ContentCache(max_results=_MAX_CACHED_RULES)
        self._batches = _BatchEvaluator(self._cli)

    async def check(self, rules: Sequence[Rule]) -> Sequence[Problem]:
        """Compile the rules and return their warnings. Raises InvalidRequest listing all errors."""
        native_rules = [rule for rule in rules if not rule.conftest]
        inspections = await asyncio.gather(*(self.inspect(rule.rego) for rule in native_rules))

        errors = []
        warnings = []
        for rule, inspection in zip(native_rules, inspections, strict=True):
            errors += [_make_problem(rule, error) for error in inspection.errors]
            warnings += [_make_problem(rule, warning) for warning in inspection.warnings]

        for rule in rules:
            if rule.conftest:
                for message in await self._conftest.list_errors(rule.conftest):
                    errors.append(Problem(f"{rule.policy}/{rule.name}", "conftest", message))

        if errors:
            raise InvalidRequest("the rules have errors", errors)
        return warnings

    async def inspect(self, rego: str) -> Inspection:
        """Compile a rule and check it for mistakes, such as a misspelled field of `input`.

        Raises ToolUnusable if OPA is missing.
        """
        return await self._get_inspection(rego, compiled={})

    async def inspect_all(self, sources: Sequence[str]) -> list[Inspection]:
        """Like `inspect`, but the rules that can be renamed share the processes that compile them.

        If one of those has an error, each is compiled alone, so that it gets only its own errors.
        """
        modules = await self.parse_all(sources)
        shared = {source: module for source, module in modules.items() if module.can_rename_package}
        try:
            await self.query([module.text for module in _separate([*shared.values()])], "true")
        except EvaluationFailed:
            shared = {}
        return await asyncio.gather(*(self._get_inspection(rego, shared) for rego in sources))

    async def _get_inspection(self, rego: str, compiled: Mapping[str, Module]) -> Inspection:
        try:
            return await self._inspections.call(
                self._inspect, _RuleSource(rego, compiled.get(rego))
            )
        except ProcessError as error:  # not cached: OPA itself may have failed, not the rule
            return Inspection(None, [RegoError(0, describe_failure(error))])

    async def _inspect(self, rule: _RuleSource) -> Inspection:
        try:
            module = rule.module or await self.compile(rule.rego)
        except EvaluationFailed as error:
            return Inspection(None, _explain_compile_failure(error))
        return _inspect_module(module, has_plugins=self._has_plugins)

    async def compile(self, rego: str, *dependencies: str) -> Module:
        """Compile a module that may import the modules in `dependencies`.

        Raises EvaluationFailed if the module has errors, ProcessError if OPA fails to run, and
        ToolUnusable if OPA is missing.
        """
        # OPA compiles the files before it runs the query, and so reports their errors. The query
        # only parses the text that it gets as input: it runs none of the module's rules.
        files = {"module.rego": rego, **assign_file_names(dependencies)}
        parse_query = 'rego.parse_module("module.rego", input)'
        (tree,) = await self._cli.evaluate(files, parse_query, json.dumps(rego))
        return _read_allowed_module(tree, rego)

    async def parse_all(self, sources: Sequence[str]) -> dict[str, Module]:
        """Return the modules by source, without those that are malformed or not allowed to run.

        `compile` reports why a module is missing. Raises ToolUnusable if OPA is missing.
        """
        query = '[[text, rego.parse_module("module.rego", text)] | some text in input]'
        try:
            (trees,) = await self._cli.evaluate(
                {}, query, json.dumps(sources), RegoDialect(is_strict=False)
            )
        except EvaluationFailed, ProcessError:
            return {}

        modules = {}
        for source, tree in trees:
            with suppress(EvaluationFailed):
                modules[source] = _read_allowed_module(tree, source)
        return modules

    async def query(self, modules: Sequence[str], query: str) -> Sequence[Any]:
        """Evaluate a query on modules that `compile` or `parse_all` has accepted.

        An undefined query returns no values. Raises EvaluationFailed if OPA reports an error or
        exceeds a limit.
        """
        try:
            return await self._cli.evaluate(assign_file_names(modules), query, "{}")
        except ProcessError as error:
            raise EvaluationFailed(describe_failure(error)) from error

    async def evaluate(self, rules: Sequence[Rule], document: JsonObject) -> Sequence[Verdict]:
        """Return one verdict per rule, in order. If a rule fails, its verdict is `errored`."""
        try:
            results = await self._evaluate_rules(rules, document)
        except ValueError as error:
            return make_errored_verdicts(rules, f"the policy input isn't valid JSON: {error}")
        except ToolUnusable as error:
            return make_errored_verdicts(rules, error.message)
        return tuple(result.make_verdict(rule) for result, rule in zip(results, rules, strict=True))

    async def _evaluate_rules(
        self, rules: Sequence[Rule], document: JsonObject
    ) -> list[RuleResult]:
        native_results = {}
        if sources := {rule.rego for rule in rules if not rule.conftest}:
            native_input = {key: value for key, value in document.items() if key != AS_RENDERED}
            native_results = await self._evaluate_sources(sources, dump_input(native_input))

        results = []
        for rule in rules:
            if rule.conftest:
                results.append(await self._conftest.evaluate(rule.conftest, document))
            else:
                results.append(native_results[rule.rego])
        return results

    async def _evaluate_sources(
        self, sources: Iterable[str], input_json: str
    ) -> dict[str, RuleResult]:
        """Return the results by Rego text. A source with errors isn't run."""
        rejected = {}
        modules = []
        for source in sorted(sources):
            inspection = await self.inspect(source)
            if inspection.module is None or inspection.errors:
                rejected[source] = RuleResult(error=summarize_errors(inspection.errors))
            else:
                modules.append(inspection.module)
        return rejected | await self._batches.evaluate(modules, input_json)


def _read_allowed_module(tree: Mapping[str, Any], source: str) -> Module:
    """Raise EvaluationFailed if the module must not run, and otherwise return it."""
    try:
        module = read_module(tree, source)
    except RecursionError:
        raise EvaluationFailed("nested too deeply") from None

    if errors := _find_forbidden_calls(module):
        raise EvaluationFailed(errors)
    return module


def _separate(modules: Sequence[Module]) -> Sequence[Module]:
    """Give each of several modules its own package. OPA merges those that have the same one."""
    if len(modules) == 1:
        return modules
    return [module.with_package_prefix(f"rule{n}") for n, module in enumerate(modules)]


def _find_forbidden_calls(module: Module) -> list[RegoError]:
    return [
        RegoError(module.find_line(reference), f"{name} isn't available: {reason}")
        for reference in module.references
        for name, reason in FORBIDDEN_FUNCTIONS.items()
        if reference.literal_path == tuple(name.split("."))
    ]


def _explain_compile_failure(failure: EvaluationFailed) -> Sequence[RegoError]:
    """Return OPA's errors. For the syntax from before OPA 1.0, return the first, with a hint."""
    if not failure.suggests_rego_v0:
        return failure.errors
    first = failure.errors[0]
    return [RegoError(first.line, f"{first.message}. {CONFTEST_HINT}")]


def _make_problem(rule: Rule, error: RegoError) -> Problem:
    return Problem(f"{rule.policy}/{rule.name}:{error.line or 1}", "rego", error.message)


def _inspect_module(module: Module, *, has_plugins: bool) -> Inspection:
    """Check that a module has a `deny` or `warn` rule, and no undefined references.

    OPA accepts these mistakes, but they would make a rule pass without checking anything. For
    example, a rule named `denny` is never queried, and `data.lib.images` is always undefined.

    With `has_plugins`, an unknown key of `input` that a plug-in could provide is only a warning.
    """
    errors = list(_find_reads_of_other_packages(module))
    if not module.deny_rules and not module.warn_rules:
        errors.append(RegoError(0, "the module has no `deny` and no `warn` rule"))

    warnings = []
    for undefined in find_undefined_paths(module):
        problem = RegoError(module.find_line(undefined.reference), undefined.explanation)
        if has_plugins and undefined.may_be_plugin_kind:
            warnings.append(problem)
        else:
            errors.append(problem)
    return Inspection(module, _sort_errors(errors), _sort_errors(warnings))


def _find_reads_of_other_packages(module: Module) -> Iterator[RegoError]:
    for reference in module.references:
        path = reference.literal_path
        is_own_package = path[: len(module.package)] == module.package
        if path[0] == "data" and not is_own_package:
            name = ".".join(key for key in path if isinstance(key, str))
            message = f"{name} is undefined: a rule can read `input` and its own package only"
            yield RegoError(module.find_line(reference), message)


def _sort_errors(errors: Iterable[RegoError]) -> Sequence[RegoError]:
    return sorted(set(errors), key=lambda error: (error.line, error.message))


class _BatchEvaluator:
    """Runs modules that have passed `Opa.inspect`. A module's *source* is its Rego text.

    Several modules share one OPA process, a *batch*, each in a package of its own. If the batch
    fails, for example because one module takes too long, each is evaluated alone, so that an error
    in one rule doesn't affect the others.
    """

    def __init__(self, cli: OpaCli) -> None:
        self._cli = cli
        # These failed when evaluated alone, so they stay out of later batches.
        self._failed_sources: set[str] = set()

    async def evaluate(self, modules: Iterable[Module], input_json: str) -> dict[str, RuleResult]:
        """Return the result of each module by its source. Raises ToolUnusable if OPA is missing."""
        shared_batch = []
        batches = []
        for module in modules:
            if module.can_rename_package and module.text not in self._failed_sources:
                shared_batch.append(module)
            else:
                batches.append([module])

        if shared_batch:
            batches.append(shared_batch)
        return await self._evaluate_batches(batches, input_json)

    async def _evaluate_batches(
        self, batches: Iterable[Sequence[Module]], input_json: str
    ) -> dict[str, RuleResult]:
        batch_results = await asyncio.gather(
            *(self._evaluate_batch(batch, input_json) for batch in batches)
        )
        return {source: result for results in batch_results for source, result in results.items()}

    async def _evaluate_batch(
        self, modules: Sequence[Module], input_json: str
    ) -> dict[str, RuleResult]:
        """Evaluate modules together. If that fails, evaluate each alone."""
        try:
            return await self._run_in_one_process(modules, input_json)
        except (EvaluationFailed, ProcessError) as error:
            if len(modules) == 1:
                source = modules[0].text
                self._remember_failure(source)
                return {source: RuleResult(error=describe_failure(error))}

        return await self._evaluate_batches([[module] for module in modules], input_json)

    def _remember_failure(self, source: str) -> None:
        if len(self._failed_sources) >= _MAX_FAILED_SOURCES:
            self._failed_sources.clear()
        self._failed_sources.add(source)

    async def _run_in_one_process(
        self, modules: Sequence[Module], input_json: str
    ) -> dict[str, RuleResult]:
        """Return the result of each module by its source. Raises if any of them fails."""
        renamed = _separate(modules)
        files = assign_file_names(module.text for module in renamed)
        query = f"[{', '.join(map(_build_query, renamed))}]"
        (outputs,) = await self._cli.evaluate(files, query, input_json)
        return {
            module.text: parse_rule_result(output["deny"], output["warn"])
            for module, output in zip(modules, outputs, strict=True)
        }


def _build_query(module: Module) -> str:
    """Return a query for the values of the module's deny and warn rules.

    Its result looks like `{"deny": {"deny_root": [["a message"]]}, "warn": {"warn": []}}`. See
    `Module.format_rule_entry` for the outer lists.
    """
    deny = ", ".join(map(module.format_rule_entry, module.deny_rules))
    warn = ", ".join(map(module.format_rule_entry, module.warn_rules))
    return '{"deny": {' + deny + '}, "warn": {' + warn + "}}"
