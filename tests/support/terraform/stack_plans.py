"""Summarize the planned targets of a repository with Terraform stacks."""

from collections.abc import Callable
from typing import Any

from foretell.reasons import Reason

NEW_PASSWORD = "canary-Zq81-new"
Plan = Callable[..., dict[str, Any]]


def summarize(targets: dict[str, Any]) -> dict[str, str]:
    """Return the actions of each affected target, or else its state."""
    return {
        name: " ".join(item["action"] for item in (target["diff"] or {}).get("resources", ()))
        or f"{target['status']} {target['hasChanges']}"
        for name, target in targets.items()
        if target["affected"]
    }


INVENTORY = 'discovery: {overrides: {"agent:terraform": {plan: {enabled: true}}}}'


def get_message(targets: dict[str, Any], name: str) -> str:
    message: str = targets[name]["message"]
    return message


def join_details(target: dict[str, Any], reason: Reason) -> str:
    """Return the details of a target's diagnostics with this reason, except pre-existing ones."""
    return "\n".join(
        diagnostic["detail"]
        for agent in target["agents"]
        for diagnostic in agent["diagnostics"]
        if diagnostic["reason"] == reason and not diagnostic["preexisting"]
    )
