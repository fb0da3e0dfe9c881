"""The summary of a plan, as the runner reports it to the Kubernetes operator.

The operator stores it in a TerraformPlan object. `execution/summary.py` builds it.
"""

from collections.abc import Mapping
from typing import Any, Final

Summary = Mapping[str, Any]
"""The JSON in `spec.summary` of a TerraformPlan, such as `{"create": 1}`. Every key is optional."""
MAX_RESOURCES: Final = 50
"""The maximum number of resources that a summary lists."""
COUNTS: Final = ("create", "update", "replace", "delete")
"""The keys of the counts that are always shown."""
OPTIONAL_COUNTS: Final = {
    "import": "to import",
    "move": "to move",
    "forget": "to forget",
    "outputChanges": "output(s) to change",
}
"""The keys of the counts that are shown unless they are 0, with their labels."""


def describe_counts(summary: Summary) -> str:
    """Format the counts for a message.

    >>> describe_counts({"create": 1, "move": 2})
    '1 to create, 0 to update, 0 to replace, 0 to delete, 2 to move'
    """
    parts = [f"{summary.get(name, 0)} to {name}" for name in COUNTS]
    parts += [f"{summary[key]} {text}" for key, text in OPTIONAL_COUNTS.items() if summary.get(key)]
    return ", ".join(parts)
