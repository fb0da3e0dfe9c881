"""The interface of a policy engine."""

from collections.abc import Sequence
from typing import Protocol

from foretell.errors import Problem
from foretell.model.plan import JsonObject
from foretell.model.verdict import Rule, Verdict


class Validator(Protocol):
    """A policy engine."""

    async def check(self, rules: Sequence[Rule]) -> Sequence[Problem]:
        """Return warnings about fields of the input that only a plug-in could provide.

        Raises InvalidRequest with file, line and cause for a rule that can't be evaluated.
        """

    async def evaluate(self, rules: Sequence[Rule], document: JsonObject) -> Sequence[Verdict]:
        """Return one verdict per rule, in order. `errored` means that evaluation failed."""
