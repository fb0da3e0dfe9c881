"""Establish from Terraform's progress lines which steps of a failed apply have completed.

    terraform_data.old: Destroying... [id=4f1c]
    terraform_data.old: Destruction complete after 0s

A missed line would let that step be repeated, so any sign of unfamiliar output makes the result
unknown. A forged line is harmless: it only means that a change needs a new approval.

Silence proves nothing, because OpenTofu's option `-concise` suppresses these lines. So an apply
without any has completed no step only if its state still has the same objects.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

from foretell.errors import InvalidRequest
from foretell.terraform.plan.plan import ParsedPlan, list_prior_resources, list_resources
from foretell.text.exact_json import dump_canonical, loads
from foretell.text.nested import get_map

LOCK_ERROR: Final = "Error acquiring the state lock"

_ACTIONS: Final = {"Creation": "create", "Modifications": "update", "Destruction": "delete"}
_STARTED: Final = re.compile(r": (?:Creating|Modifying|Destroying)\.\.\.")
_COMPLETED: Final = re.compile(
    r"(?: \(deposed object \w+\))?: (Creation|Modifications|Destruction) complete after "
)


class ApplyProgress:
    """The steps that one run has reported. The addresses aren't masked."""

    def __init__(self) -> None:
        self.has_started = False
        self._is_state_unchanged = False
        self._completed: set[tuple[str, str]] = set()

    def read_line(self, line: str) -> None:
        """Process one line of standard output."""
        if _STARTED.search(line):
            self.has_started = True
        if match := _COMPLETED.search(line):
            address = line[: match.start()]
            self._completed.add((address, _ACTIONS[match[1]]))

    def compare_states(self, plan: ParsedPlan, state: bytes) -> None:
        """Record whether the output of `show -json` has the objects that a plan started from."""
        try:
            document = loads(state)
        except InvalidRequest:
            return
        after = list_resources(get_map(document, "values", "root_module"))
        before = list_prior_resources(plan)
        self._is_state_unchanged = _describe_objects(after) == _describe_objects(before)

    def list_completed(self, plan: ParsedPlan, error: str) -> set[tuple[str, str]] | None:
        """Return the address and action of each completed step, or None if they're unknown."""
        if not (self.has_started or self._is_state_unchanged or LOCK_ERROR in error):
            return None

        planned = {change.address for change in plan.changes}
        if any(address not in planned for address, _ in self._completed):
            return None
        return self._completed


def _describe_objects(resources: Iterable[Mapping[str, Any]]) -> set[str]:
    keys = "address", "deposed_key", "tainted", "values"
    managed = (resource for resource in resources if resource.get("mode") == "managed")
    return {dump_canonical([resource.get(key) for key in keys]) for resource in managed}
