"""Keep the secrets of a run out of resource addresses and Terraform's error messages.

Terraform hides sensitive values in its plans, but a provider can print anything in an error. So
`Masker` has two levels:

- Addresses and plans lose the *known secrets*, as everywhere in Foretell: the sensitive values of
  the plans, and the values of environment variables that are recognized as secret.
- Error messages also lose the *possible secrets*: the values of all long or suspiciously named
  environment variables, and all strings of input files. There, a secret is masked even if it's a
  common word, or as short as 4 bytes.

A masker can only mask the values that it has been given. So add each plan and input file before
masking any text that may quote it.
"""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from foretell.frozen import replace
from foretell.secrets.masking import MASK
from foretell.secrets.names import SecretNames
from foretell.secrets.readable import looks_non_secret
from foretell.secrets.sensitivity import SensitiveFlags, get_child_flags, normalize_flags
from foretell.terraform.diagnostics import read_diagnostics
from foretell.terraform.graph.outputs import DeclaredOutputs, add_read_outputs
from foretell.terraform.hcl import find_literals
from foretell.terraform.plan.messages import mask_message
from foretell.terraform.plan.origins import SecretOrigins
from foretell.terraform.plan.plan import ParsedPlan, list_resources
from foretell.terraform.plan.redaction import DEFAULT_RULES, MaskingRules, collect_secrets
from foretell.terraform.plan.stack_result import ReadOutput
from foretell.text.nested import get_map

SENSITIVE: Final = "(sensitive)"
_SUSPICIOUS_NAME: Final = re.compile(
    r"(?i)KEY|SECRET|TOKEN|PASS|CREDENTIAL|PRIVATE|AUTH|CERT|SESSION|^TF_VAR_"
)
_LONG_VALUE_BYTES: Final = 16


class Masker:
    """Collects the secrets of a run, and masks them.

    Args:
        environment: Terraform's environment variables.
        declared: The outputs of the stacks that the run reads, as far as their code is known.

    Attributes:
        rules: The given rules plus the known secrets so far, for masking a plan.
    """

    def __init__(
        self,
        environment: Mapping[str, str],
        rules: MaskingRules = DEFAULT_RULES,
        declared: DeclaredOutputs | None = None,
    ) -> None:
        self._declared = declared or DeclaredOutputs()
        self._plans: list[ParsedPlan] = []

        # Replace invalid UTF-8 as in Terraform's output, or the value wouldn't be found there.
        variables = {
            name: os.fsencode(value).decode(errors="replace") for name, value in environment.items()
        }
        secret_values = (
            value for name, value in variables.items() if _is_secret_env(name, value, rules.names)
        )
        self.rules = replace(rules, secrets=rules.secrets.union(secret_values))
        self._known_secrets = collect_secrets(rules=self.rules)
        self._possible_secrets = self.rules.secrets | {
            value for name, value in variables.items() if _may_be_secret_env(name, value)
        }

    def add_plan(self, plan: ParsedPlan, previous: Sequence[ReadOutput] = ()) -> None:
        """Remember the sensitive values of a plan and its prior state.

        Args:
            previous: The outputs of other stacks that the last apply has read. Their values stay
                in this stack's resources, unmarked, even if the stack no longer reads them.
        """
        self.rules = add_read_outputs(self.rules, plan, self._declared, previous)
        self._plans.append(plan)
        self.add_secrets(self.rules.secrets)
        self._possible_secrets |= set(_find_sensitive_values(plan))

    def add_secrets(self, values: frozenset[str]) -> None:
        """Mask these values everywhere."""
        self.rules = replace(self.rules, secrets=self.rules.secrets | values)
        self._possible_secrets |= values
        # This includes the sensitive values of all plans so far.
        self._known_secrets = collect_secrets(*self._plans, rules=self.rules)

    def add_origins(self, origins: SecretOrigins) -> None:
        """Mask the strings of a stack's secret origins, also the old ones in its plans."""
        self.rules = replace(self.rules, origins=self.rules.origins.merge(origins))
        self._possible_secrets |= origins.strings
        self._known_secrets = collect_secrets(*self._plans, rules=self.rules)

    def add_input_file(self, text: str) -> None:
        """Treat every string of a variables file or a backend configuration as a possible secret.

        A plan doesn't always show which ones are secret: it omits ephemeral variables, and a run
        may fail before it has a plan.
        """
        self._possible_secrets |= set(find_literals(text))

    def mask_address(self, address: str) -> str:
        """Mask the secrets in a resource address."""
        return self._known_secrets.mask_text(address).replace(MASK, SENSITIVE)

    def mask_errors(self, output: str) -> str:
        """Return the errors in Terraform's output, without secrets and source excerpts."""
        rules = replace(self.rules, secrets=frozenset(self._possible_secrets))
        secrets = collect_secrets(*self._plans, rules=rules).list_values()
        rules = replace(rules, secrets=rules.secrets | secrets)

        # Mask first: `read_diagnostics` removes and cuts text, which could leave half of a secret.
        masked = mask_message(output, rules)
        errors = read_diagnostics(masked, mask=lambda text: text, secret_names=rules.names)
        return errors.replace(MASK, SENSITIVE)


def find_sensitive_strings(value: Any, flags: SensitiveFlags) -> Iterator[str]:
    """Yield the strings of a JSON value that `flags` marks as sensitive. True means all."""
    if isinstance(value, str) and flags is True:
        yield value
    elif isinstance(value, dict | list) and flags:
        children = value.items() if isinstance(value, dict) else enumerate(value)
        for key, child in children:
            child_flags = True if flags is True else get_child_flags(flags, key)
            yield from find_sensitive_strings(child, child_flags)


def _find_sensitive_values(plan: ParsedPlan) -> Iterator[str]:
    for change in plan.changes:
        yield from find_sensitive_strings(change.before, normalize_flags(change.before_sensitive))
        yield from find_sensitive_strings(change.after, normalize_flags(change.after_sensitive))
    for resource in list_resources(get_map(plan.document, "prior_state", "values", "root_module")):
        flags = normalize_flags(resource.get("sensitive_values"))
        yield from find_sensitive_strings(resource.get("values"), flags)


def _is_secret_env(name: str, value: str, names: SecretNames) -> bool:
    may_be_secret_input = name.startswith("TF_VAR_") and not looks_non_secret(value)
    return may_be_secret_input or names.is_secret(name, is_variable=True)


def _may_be_secret_env(name: str, value: str) -> bool:
    """Return whether to mask an environment variable's value in error messages.

    >>> _may_be_secret_env("DB_PASS", "word"), _may_be_secret_env("DSN", "postgres://a:b@host")
    (True, True)
    >>> _may_be_secret_env("AWS_REGION", "eu-west-1")
    False
    """
    return bool(_SUSPICIOUS_NAME.search(name)) or _count_bytes(value) >= _LONG_VALUE_BYTES


def _count_bytes(text: str) -> int:
    return len(text.encode(errors="replace"))
