"""Record the policy inputs of a plan as test cases for rules.

An *example* is a test case in a file next to its rule, which `suite.py` runs. A recorded example
expects the messages that the rule produces now. For `no_deletes.rego` and the cluster `eu-1` in
production, it's `no_deletes.production-eu-1.yaml`:

    input: {...}
    deny: [Deployment/web is deleted]
"""

from collections import Counter
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any

from foretell.errors import InvalidRequest
from foretell.model.verdict import Rule, VerdictStatus
from foretell.policy.opa import Opa
from foretell.policy.plan_inputs import PolicyInput, UnavailableInput
from foretell.policy.suite_files import RULE_SUFFIX
from foretell.text.yaml import dump


async def record_examples(
    opa: Opa,
    directory: Path,
    rules: Mapping[str, str],
    inputs: AsyncIterator[PolicyInput | UnavailableInput],
) -> list[Path]:
    """Write an example for each rule and each input, and return the new files.

    Args:
        rules: The source of each rule, by its path relative to `directory`.

    Raises:
        InvalidRequest: An input is unavailable, a file already exists, or a rule fails to evaluate.
            The files that were written until then remain.
    """
    new_files = []
    stem_counts: Counter[str] = Counter()
    async for policy_input in inputs:
        if isinstance(policy_input, UnavailableInput):
            raise InvalidRequest(f"{policy_input.target_name}: {policy_input.error}")

        # The targets "a.b" and "a-b" have the same stem, so the second one becomes "a-b_2".
        stem = policy_input.file_stem
        stem_counts[stem] += 1
        case_name = stem if stem_counts[stem] == 1 else f"{stem}_{stem_counts[stem]}"

        for rule_file, rego in rules.items():
            path = directory / f"{rule_file.removesuffix(RULE_SUFFIX)}.{case_name}.yaml"
            if path.exists():
                raise InvalidRequest(f"{path} already exists: remove it to record it again")

            rule = Rule(policy="", name=rule_file, rego=rego)
            path.write_text(await _make_example(opa, rule, policy_input), encoding="utf-8")
            new_files.append(path)
    return new_files


async def _make_example(opa: Opa, rule: Rule, policy_input: PolicyInput) -> str:
    """Return a test case in YAML: the input, and the rule's messages as the expected result."""
    (verdict,) = await opa.evaluate([rule], policy_input.document)
    if verdict.status is VerdictStatus.ERRORED:
        raise InvalidRequest(f"{policy_input.target_name}: {rule.name} failed: {verdict.message}")

    example: dict[str, Any] = {
        "input": dict(policy_input.document),
        "deny": [denial.message for denial in verdict.denials],
    }
    if verdict.warnings:
        example["warn"] = list(verdict.warnings)
    return dump(example)
