"""`foretell policy check`: compile rules, and list the targets of policies."""

import asyncio

import typer

from foretell.cli.policy.arguments import Files, make_opa, read_inventory
from foretell.errors import InvalidRequest
from foretell.inventory.policy_targets import (
    PolicyTargets,
    find_policy_targets,
    find_unused_policies,
)
from foretell.inventory.selectors import make_matcher
from foretell.model.verdict import list_rules
from foretell.policy.local_files import read_standalone_policies
from foretell.report.sections.unused_policies import describe_unused_policy

_MAX_LISTED_TARGETS = 5


def check(files: Files) -> None:
    """Compile rules, and list the targets of policies.

    Shows errors with their line, and exits with 1. A reference to an unknown input field is
    an error, because such a rule never denies anything. So is a policy with a mandatory rule
    that selects no target.

    Examples:

      foretell policy check policies/

      foretell policy check foretell.yaml
    """
    inventory = read_inventory(files, discovers=True)
    policies = [*read_standalone_policies(files), *inventory.policies]
    rules = [rule for policy in policies for rule in list_rules(policy)]

    for warning in asyncio.run(make_opa().check(rules)):
        typer.echo(f"warning: {warning}", err=True)
    typer.echo("1 rule is valid" if len(rules) == 1 else f"{len(rules)} rules are valid")

    for policy in inventory.policies:
        targets = find_policy_targets(policy, inventory)
        typer.echo(f"policy {policy.name}: {_describe_targets(targets)}")

    if unused := find_unused_policies(inventory.policies, [inventory], make_matcher()):
        raise InvalidRequest("\n".join(map(describe_unused_policy, unused)))


def _describe_targets(targets: PolicyTargets) -> str:
    """Count the targets, and list the first ones.

    >>> _describe_targets(PolicyTargets(["web on production / eu-1"], total=3))
    '1 of 3 targets (web on production / eu-1)'
    """
    count = f"{len(targets.names)} of {targets.total} targets"
    if not targets.names:
        return count

    listing = ", ".join(targets.names[:_MAX_LISTED_TARGETS])
    if len(targets.names) > _MAX_LISTED_TARGETS:
        listing += ", …"
    return f"{count} ({listing})"
