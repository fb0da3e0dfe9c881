"""Checks for changes that the API server refuses."""

from collections.abc import Iterator

from foretell.kubernetes.findings.cluster import RawFinding, Transition
from foretell.model.finding import Check, Severity
from foretell.model.result import Action


def check_immutable_fields(cluster: Transition) -> Iterator[RawFinding]:
    """Find updates of immutable fields, unless the deployer recreates the object."""
    for _, after, facts in cluster.updates:
        if facts.action is Action.MODIFY and not facts.hook_phases:
            for path in facts.immutable_fields:
                message = f"{after}: `{path}` is immutable"
                yield RawFinding(
                    Severity.FAILS, Check.IMMUTABLE_FIELD, after.identity, path, message
                )
