"""Mask the secrets of a run in addresses and in the runtime's error messages."""

import json
import os
import re
import textwrap
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from foretell.secrets.masking import MASK
from foretell.secrets.names import SecretNames
from foretell.secrets.readable import looks_non_secret
from foretell.secrets.sensitivity import SensitiveFlags, get_child_flags, normalize_flags
from foretell.terraform.diagnostics import read_diagnostics
from foretell.terraform.graph.outputs import find_read_secrets
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.redaction import (
    DEFAULT_RULES,
    MaskingRules,
    collect_secrets,
    list_resources,
)
from foretell.terraform.plan.stack_result import ReadOutput
from foretell.text.nested import get_map

SENSITIVE: Final = "(sensitive)"
_SECRET_NAME: Final = re.compile(
    r"(?i)KEY|SECRET|TOKEN|PASS|CREDENTIAL|PRIVATE|AUTH|CERT|SESSION|^TF_VAR_"
)
_STRING: Final = re.compile(r'"((?:[^"\\\n]|\\.)*)"([ \t]*[:=])?')
"""A quoted string of HCL or JSON. The second group matches if it's a key."""
_HEREDOC: Final = re.compile(r"(?ms)<<-?([\w-]+)\r?\n(.*?)(?:^[ \t]*+\1[ \t\r]*+$|\Z)")
_LONG_VALUE_BYTES: Final = 16
_MIN_SECRET_BYTES: Final = 4


class Masker:
    """Collects the secrets of a run, and masks them.

    Addresses and plans are masked by `rules`, as everywhere in Foretell. Error messages are masked
    more strictly, because a provider can print anything. In them, secrets are masked even if they
    are common words or as short as 4 bytes, and so is the value of every environment variable that
    has 16 bytes or more. `sensitive_outputs` names those of the stacks that the run reads.
    """

    def __init__(
        self,
        environment: Mapping[str, str],
        rules: MaskingRules = DEFAULT_RULES,
        sensitive_outputs: Collection[str] = (),
    ) -> None:
        self._sensitive_outputs = sensitive_outputs
        # Replace invalid UTF-8 as in Terraform's output, or the value wouldn't be found there.
        environment = {
            name: os.fsencode(value).decode(errors="replace") for name, value in environment.items()
        }
        secret_values = (
            value for name, value in environment.items() if _is_secret_env(name, value, rules.names)
        )
        self.rules = replace(rules, secrets=rules.secrets.union(secret_values))
        self._possible_secrets = self.rules.secrets | {
            value
            for name, value in environment.items()
            if _SECRET_NAME.search(name) or _count_bytes(value) >= _LONG_VALUE_BYTES
        }
        self._plans: list[ParsedPlan] = []
        self._secrets = collect_secrets(rules=self.rules)

    def add_plan(self, plan: ParsedPlan, previous: Sequence[ReadOutput] = ()) -> None:
        """Remember the sensitive values of a plan, its prior state and the `previous` outputs."""
        read_secrets = find_read_secrets(plan, self._sensitive_outputs, previous)
        self.rules = replace(self.rules, secrets=self.rules.secrets | read_secrets)
        self._possible_secrets |= read_secrets
        self._plans.append(plan)
        self._secrets = collect_secrets(*self._plans, rules=self.rules)
        self._possible_secrets |= set(_find_sensitive_values(plan))

    def add_secrets(self, values: frozenset[str]) -> None:
        """Mask these values everywhere."""
        self.rules = replace(self.rules, secrets=self.rules.secrets | values)
        self._possible_secrets |= values
        self._secrets = collect_secrets(*self._plans, rules=self.rules)

    def add_input_file(self, text: str) -> None:
        """Treat every string of a variables file or a backend configuration as a possible secret.

        A plan doesn't always show which ones are secret: it omits ephemeral variables, and a run
        may fail before it has a plan.
        """
        self._possible_secrets |= set(_find_strings(text))

    def mask_address(self, address: str) -> str:
        """Mask the secrets in a resource address."""
        return self._secrets.mask_text(address).replace(MASK, SENSITIVE)

    def mask_errors(self, output: str) -> str:
        """Return the errors in the runtime's output, without secrets and source excerpts."""
        values = frozenset(
            value
            for value in self._possible_secrets
            if _count_bytes(value.strip()) >= _MIN_SECRET_BYTES
        )
        # Terraform wraps its messages, so any space in a secret may have become a line break.
        patterns = tuple(r"\s+".join(map(re.escape, value.split())) for value in values)
        rules = replace(self.rules, secrets=values, patterns=self.rules.patterns + patterns)
        secrets = collect_secrets(*self._plans, rules=rules)
        masked = secrets.mask_text(output)
        return read_diagnostics(masked, secret_names=rules.names).replace(MASK, SENSITIVE)


def find_sensitive_strings(value: Any, flags: SensitiveFlags) -> Iterator[str]:
    """Yield the strings of a JSON value that `flags` marks as sensitive. True means all."""
    if isinstance(value, str) and flags is True:
        yield value
    elif isinstance(value, dict | list) and flags:
        for key, child in value.items() if isinstance(value, dict) else enumerate(value):
            yield from find_sensitive_strings(child, flags is True or get_child_flags(flags, key))


def _find_strings(text: str) -> Iterator[str]:
    """Yield the string values in HCL or JSON text, even if the text has syntax errors."""
    yield from (textwrap.dedent(body) for _, body in _HEREDOC.findall(text))
    for literal, colon_or_equals in _STRING.findall(text):
        if not colon_or_equals:
            yield literal
            with suppress(ValueError):
                yield json.loads(f'"{literal}"').replace("$${", "${").replace("%%{", "%{")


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


def _count_bytes(text: str) -> int:
    return len(text.encode(errors="replace"))
