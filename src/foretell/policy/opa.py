"""Check and evaluate rules with Open Policy Agent.

The rules of an invocation are evaluated together, each in a package of its own. If that fails,
for example because one of them takes too long, each is evaluated alone, so that an error in one
rule doesn't affect the others.
"""

import asyncio
import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from foretell.errors import InvalidRequest, Problem, ToolUnusable
from foretell.model.plan import JsonObject
from foretell.model.verdict import Rule, Verdict, make_errored_verdicts
from foretell.policy.conftest_rules import ConftestRules
from foretell.policy.input_paths import CONFTEST_HINT, find_undefined_paths
from foretell.policy.rego import FORBIDDEN_FUNCTIONS, Module, Reference, read_module
from foretell.policy.result import RuleResult, parse_rule_result
from foretell.policy.runtime import (
    LIMITS,
    EvaluationFailed,
    OpaCli,
    RegoError,
    assign_file_names,
    describe_failure,
    dump_input,
)
from foretell.system.isolation.process import Limits, ProcessError
from foretell.system.memory_cache import MemoryCache
from foretell.system.toolchain import Toolchain

_MAX_CACHED_RULES: Final = 1_000


@dataclass(frozen=True, slots=True)
class Inspection:
    """The result of checking a module. `module` is None if it doesn't compile."""

    module: Module | None
    errors: Sequence[RegoError] = ()
    warnings: Sequence[RegoError] = ()


class Opa:
    """Implements `Validator` with OPA. Use it in one event loop.

    Set `has_plugins` if third-party agents are installed, whose kinds can have any name.
    """

    def __init__(
        self, toolchain: Toolchain, limits: Limits = LIMITS, *, has_plugins: bool = False
    ) -> None:
        self._has_plugins = has_plugins
        self._cli = OpaCli(toolchain, limits)
        self._conftest = ConftestRules(self._cli)
        self._inspections = MemoryCache(max_results=_MAX_CACHED_RULES)
        self._failed_sources: set[str] = set()

    async def check(self, rules: Sequence[Rule]) -> Sequence[Problem]:
        """Compile the rules and return their warnings. Raises InvalidRequest listing all errors."""
        native = [rule for rule in rules if not rule.conftest]
        inspections = await asyncio.gather(*(self.inspect(rule.rego) for rule in native))
        errors, warnings = [], []
        for rule, inspection in zip(native, inspections, strict=True):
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
        try:
            return await self._inspections.get_or_create(rego, lambda: self._inspect(rego))
        except ProcessError as error:  # not cached: OPA itself may have failed, not the rule
            return Inspection(None, [RegoError(0, describe_failure(error))])

    async def _inspect(self, rego: str) -> Inspection:
        if len(self._failed_sources) >= _MAX_CACHED_RULES:
            self._failed_sources.clear()
        try:
            return _inspect_module(await self.compile(rego), has_plugins=self._has_plugins)
        except EvaluationFailed as error:
            if error.suggests_rego_v0:
                first = error.errors[0]
                return Inspection(
                    None, [RegoError(first.line, f"{first.message}. {CONFTEST_HINT}")]
                )
            return Inspection(None, error.errors)

    async def compile(self, rego: str, *dependencies: str) -> Module:
        """Compile a module that may import the modules in `dependencies`.

        Raises EvaluationFailed if the module has errors, ProcessError if OPA fails to run, and
        ToolUnusable if OPA is missing.
        """
        modules = {"module.rego": rego, **assign_file_names(dependencies)}
        parse = 'rego.parse_module("module.rego", input)'
        (tree,) = await self._cli.evaluate(modules, parse, json.dumps(rego))
        try:
            module = read_module(tree, rego)
        except RecursionError:
            raise EvaluationFailed("nested too deeply") from None
        errors = [
            RegoError(module.find_line(reference), f"{name} isn't available: {reason}")
            for reference in module.references
            for name, reason in FORBIDDEN_FUNCTIONS.items()
            if reference.literal_path == tuple(name.split("."))
        ]
        if errors:
            raise EvaluationFailed(errors)
        return module

    async def query(self, modules: Sequence[str], query: str) -> Sequence[Any]:
        """Evaluate a query on compiled modules. An undefined query returns no values.

        Raises EvaluationFailed if OPA reports an error or exceeds a limit.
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
            native_results = await self._evaluate_sources(sources, dump_input(document))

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
        """Evaluate Rego sources in one batch where possible, and return the results by source.

        A source is evaluated alone if it has failed before, or if its package can't be renamed.
        """
        results: dict[str, RuleResult] = {}
        batched: list[Module] = []
        unbatched: list[Module] = []
        for source in sorted(sources):
            inspection = await self.inspect(source)
            if inspection.module is None or inspection.errors:
                results[source] = RuleResult(error="; ".join(map(str, inspection.errors[:5])))
            elif inspection.module.can_rename_package and source not in self._failed_sources:
                batched.append(inspection.module)
            else:
                unbatched.append(inspection.module)
        batches = [[module] for module in unbatched] + ([batched] if batched else [])
        return results | await self._evaluate_batches(batches, input_json)

    async def _evaluate_batches(
        self, batches: Iterable[Sequence[Module]], input_json: str
    ) -> dict[str, RuleResult]:
        batch_results = await asyncio.gather(
            *(self._evaluate_batch(batch, input_json) for batch in batches)
        )
        return {rego: result for results in batch_results for rego, result in results.items()}

    async def _evaluate_batch(
        self, modules: Sequence[Module], input_json: str
    ) -> dict[str, RuleResult]:
        """Evaluate modules together. If that fails, evaluate each alone."""
        renamed = modules
        if len(modules) > 1:  # OPA would merge modules that have the same package
            renamed = [module.with_package_prefix(f"rule{n}") for n, module in enumerate(modules)]
        files = assign_file_names([module.text for module in renamed])
        query = f"[{', '.join(map(_build_query, renamed))}]"
        try:
            (values,) = await self._cli.evaluate(files, query, input_json)
        except (EvaluationFailed, ProcessError) as error:
            if len(modules) == 1:
                self._failed_sources.add(modules[0].text)
                return {modules[0].text: RuleResult(error=describe_failure(error))}
        else:
            results = [parse_rule_result(value["deny"], value["warn"]) for value in values]
            return {module.text: result for module, result in zip(modules, results, strict=True)}
        return await self._evaluate_batches([[module] for module in modules], input_json)


def _inspect_module(module: Module, *, has_plugins: bool) -> Inspection:
    """Check that a module has a `deny` or `warn` rule, and no undefined references."""
    errors = []
    if not module.deny_rules and not module.warn_rules:
        errors.append(RegoError(0, "the module has no `deny` and no `warn` rule"))
    for reference in module.references:
        if reference.literal_path[0] == "data" and not _refers_to_own_package(module, reference):
            name = ".".join(key for key in reference.literal_path if isinstance(key, str))
            message = f"{name} is undefined: a rule can read `input` and its own package only"
            errors.append(RegoError(module.find_line(reference), message))

    warnings = []
    for undefined in find_undefined_paths(module):
        problem = RegoError(module.find_line(undefined.reference), undefined.explanation)
        if has_plugins and undefined.may_be_plugin_kind:
            warnings.append(problem)
        else:
            errors.append(problem)
    return Inspection(module, _sort_errors(errors), _sort_errors(warnings))


def _refers_to_own_package(module: Module, reference: Reference) -> bool:
    return reference.literal_path[: len(module.package)] == module.package


def _sort_errors(errors: Iterable[RegoError]) -> Sequence[RegoError]:
    return sorted(set(errors), key=lambda error: (error.line, error.message))


def _make_problem(rule: Rule, error: RegoError) -> Problem:
    return Problem(f"{rule.policy}/{rule.name}:{error.line or 1}", "rego", error.message)


def _build_query(module: Module) -> str:
    """Return a query for the values of the module's deny and warn rules."""
    deny = ", ".join(map(module.format_rule_entry, module.deny_rules))
    warn = ", ".join(map(module.format_rule_entry, module.warn_rules))
    return '{"deny": {' + deny + '}, "warn": {' + warn + "}}"
