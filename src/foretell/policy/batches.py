"""Evaluate several Rego modules in one OPA process, a *batch*, each in a package of its own.

If the batch fails, for example because one module takes too long, each is evaluated alone, so that
an error in one rule doesn't affect the others.
"""

import asyncio
from collections.abc import Iterable, Sequence
from typing import Final

from foretell.policy.rego import Module
from foretell.policy.result import RuleResult, parse_rule_result
from foretell.policy.runtime import EvaluationFailed, OpaCli, assign_file_names, describe_failure
from foretell.system.isolation.process import ProcessError

_MAX_FAILED_SOURCES: Final = 1_000


class BatchEvaluator:
    """Runs modules that have passed `Opa.inspect`. A module's *source* is its Rego text."""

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
        renamed = modules
        if len(modules) > 1:  # OPA would merge modules that have the same package
            renamed = [module.with_package_prefix(f"rule{n}") for n, module in enumerate(modules)]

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
