"""Check and evaluate rules with Open Policy Agent.

The rules of an invocation are evaluated together, each in a package of its own. If that fails,
for example because one of them takes too long, each is evaluated alone, so that an error in one
rule doesn't affect the others.
"""

import asyncio
import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from foretell.errors import ForetellError, InvalidRequest, Problem, ProgramUnusable
from foretell.model.plan import JsonObject
from foretell.model.verdict import Rule, Verdict, make_errored_verdicts
from foretell.policy.input_paths import find_undefined_paths
from foretell.policy.rego import FORBIDDEN_FUNCTIONS, Module, Reference, read_module
from foretell.policy.result import RuleResult, parse_rule_result
from foretell.policy.runtime import LIMITS, EvaluationFailed, OpaCli, RegoError
from foretell.system.memory_cache import MemoryCache
from foretell.system.process import Limits, MemoryExceeded, ProcessError, TimedOut
from foretell.system.programs import Programs

_MAX_CACHED_RULES: Final = 1_000


@dataclass(frozen=True, slots=True)
class Inspection:
    """The result of checking a module. `module` is None if it doesn't compile."""

    module: Module | None
    errors: Sequence[RegoError] = ()
    warnings: Sequence[RegoError] = ()


class Opa:
    """Implements `Validator` with OPA. Use it in one event loop."""

    def __init__(self, programs: Programs, limits: Limits = LIMITS) -> None:
        self._cli = OpaCli(programs, limits)
        self._inspections = MemoryCache(max_results=_MAX_CACHED_RULES)
        self._failed_sources: set[str] = set()

    async def check(self, rules: Sequence[Rule]) -> Sequence[Problem]:
        """Compile the rules and return their warnings. Raises InvalidRequest listing all errors."""
        inspections = await asyncio.gather(*(self.inspect(rule.rego) for rule in rules))
        errors, warnings = [], []
        for rule, inspection in zip(rules, inspections, strict=True):
            errors += [_make_problem(rule, error) for error in inspection.errors]
            warnings += [_make_problem(rule, warning) for warning in inspection.warnings]
        if errors:
            raise InvalidRequest("the rules have errors", errors)
        return warnings

    async def inspect(self, rego: str) -> Inspection:
        """Compile a rule and check it for mistakes, such as a misspelled field of `input`.

        Raises ProgramUnusable if OPA is missing.
        """
        try:
            return await self._inspections.get_or_create(rego, lambda: self._inspect(rego))
        except ProcessError as error:  # not cached: OPA itself may have failed, not the rule
            return Inspection(None, [RegoError(0, _describe_error(error))])

    async def _inspect(self, rego: str) -> Inspection:
        if len(self._failed_sources) >= _MAX_CACHED_RULES:
            self._failed_sources.clear()
        try:
            return _inspect_module(await self.compile(rego))
        except EvaluationFailed as error:
            return Inspection(None, error.errors)

    async def compile(self, rego: str, *dependencies: str) -> Module:
        """Compile a module that may import the modules in `dependencies`.

        Raises EvaluationFailed if the module has errors, ProcessError if OPA fails to run, and
        ProgramUnusable if OPA is missing.
        """
        modules = {"module.rego": rego, **_assign_file_names(dependencies)}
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
            return await self._cli.evaluate(_assign_file_names(modules), query, "{}")
        except ProcessError as error:
            raise EvaluationFailed(_describe_error(error)) from error

    async def evaluate(self, rules: Sequence[Rule], document: JsonObject) -> Sequence[Verdict]:
        """Return one verdict per rule, in order. If a rule fails, its verdict is `errored`."""
        if not rules:
            return ()
        try:
            # Parsed data has no circular references. Skipping that check saves a fifth of the time.
            input_json = json.dumps(
                document, default=_convert_to_json, allow_nan=False, check_circular=False
            )
            results = await self._evaluate_sources({rule.rego for rule in rules}, input_json)
        except ValueError as error:
            return make_errored_verdicts(rules, f"the policy input isn't valid JSON: {error}")
        except ProgramUnusable as error:
            return make_errored_verdicts(rules, error.message)
        return tuple(results[rule.rego].make_verdict(rule) for rule in rules)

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
        files = _assign_file_names([module.text for module in renamed])
        query = f"[{', '.join(map(_build_query, renamed))}]"
        try:
            (values,) = await self._cli.evaluate(files, query, input_json)
        except (EvaluationFailed, ProcessError) as error:
            if len(modules) == 1:
                self._failed_sources.add(modules[0].text)
                return {modules[0].text: RuleResult(error=_describe_error(error))}
        else:
            results = [parse_rule_result(value["deny"], value["warn"]) for value in values]
            return {module.text: result for module, result in zip(modules, results, strict=True)}
        return await self._evaluate_batches([[module] for module in modules], input_json)


def _inspect_module(module: Module) -> Inspection:
    """Check that a module has a `deny` or `warn` rule, and no undefined references."""
    errors = []
    if not module.deny_rules and not module.warn_rules:
        errors.append(RegoError(0, "the module has no `deny` and no `warn` rule"))
    for reference in module.references:
        if reference.literal_path[0] == "data" and not _refers_to_own_package(module, reference):
            name = ".".join(key for key in reference.literal_path if isinstance(key, str))
            message = f"{name} is undefined: a rule can read `input` and its own package only"
            errors.append(RegoError(module.find_line(reference), message))
    warnings = {
        RegoError(module.find_line(reference), reason)
        for reference, reason in find_undefined_paths(module)
    }
    return Inspection(module, _sort_errors(errors), _sort_errors(warnings))


def _refers_to_own_package(module: Module, reference: Reference) -> bool:
    return reference.literal_path[: len(module.package)] == module.package


def _sort_errors(errors: Iterable[RegoError]) -> Sequence[RegoError]:
    return sorted(set(errors), key=lambda error: (error.line, error.message))


def _make_problem(rule: Rule, error: RegoError) -> Problem:
    return Problem(f"{rule.policy}/{rule.name}:{error.line or 1}", "rego", error.message)


def _assign_file_names(sources: Iterable[str]) -> dict[str, str]:
    return {f"{number}.rego": source for number, source in enumerate(sources)}


def _build_query(module: Module) -> str:
    """Return a query for the values of the module's deny and warn rules.

    Each rule yields `[value]`, or `[]` if it's undefined. Without the list, one undefined rule
    would make the whole query undefined.
    """

    def format_values_by_rule(rules: Sequence[str]) -> str:
        items = (
            f"{json.dumps(rule)}: [x | x := {module.format_rule_reference(rule)}]" for rule in rules
        )
        return "{" + ", ".join(items) + "}"

    deny, warn = format_values_by_rule(module.deny_rules), format_values_by_rule(module.warn_rules)
    return f'{{"deny": {deny}, "warn": {warn}}}'


def _describe_error(error: ForetellError) -> str:
    match error:
        case TimedOut():
            return f"timed out after {LIMITS.timeout.total_seconds():g} s"
        case MemoryExceeded():
            return f"needs more than {LIMITS.memory_bytes // 2**30} GiB of memory"
        case _:
            return error.message


def _convert_to_json(value: object) -> object:
    if isinstance(value, Mapping):
        return dict(value)
    raise ValueError(f"{type(value).__name__} isn't a JSON type")
