"""Establish from Terraform's progress lines which steps of a failed apply have completed.

    terraform_data.old: Destroying... [id=4f1c]
    terraform_data.old: Destruction complete after 0s

A missed line would let that step be repeated, so any sign of unfamiliar output makes the result
unknown. A forged line is harmless: it only means that a change needs a new approval.
"""

import re
from typing import Final

from foretell.terraform.plan.plan import ParsedPlan

LOCK_ERROR: Final = "Error acquiring the state lock"

_ACTIONS: Final = {"Creation": "create", "Modifications": "update", "Destruction": "delete"}
_STARTED: Final = re.compile(r": (?:Creating|Modifying|Destroying)\.\.\.")
_COMPLETED: Final = re.compile(
    r"(?: \(deposed object \w+\))?: (Creation|Modifications|Destruction) complete after "
)


class ApplyProgress:
    """The steps that one run has reported. The addresses aren't masked."""

    def __init__(self) -> None:
        self._has_started = False
        self._completed: set[tuple[str, str]] = set()

    def read_line(self, line: str) -> None:
        """Process one line of standard output."""
        if _STARTED.search(line):
            self._has_started = True
        if match := _COMPLETED.search(line):
            address = line[: match.start()]
            self._completed.add((address, _ACTIONS[match[1]]))

    def list_completed(self, plan: ParsedPlan, error: str) -> set[tuple[str, str]] | None:
        """Return the address and action of each completed step, or None if they're unknown."""
        # Silence proves nothing, because OpenTofu's option `-concise` suppresses these lines.
        if not self._has_started and LOCK_ERROR not in error:
            return None

        planned = {change.address for change in plan.changes}
        if any(address not in planned for address, _ in self._completed):
            return None
        return self._completed
