"""Renaming a field of a stored dataclass doesn't change the database's JSON."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from msgspec import inspect

from foretell.model.change import ResourceChange
from foretell.model.commit import RepositoryRecord
from foretell.model.context import Deployed, DispatchContext
from foretell.model.evidence import Evidence
from foretell.model.finding import Finding
from foretell.model.inventory import Guesses, Inventory
from foretell.model.plan import PlanRequest
from foretell.model.push import PlannedCommit, PushChanges
from foretell.model.result import PolicySides
from foretell.model.verdict import Verdict
from foretell.reasons import Reason
from foretell.server.store.codec import decode, dump
from foretell.server.store.inventory import ObservedTarget
from foretell.server.store.pull_requests import PullRequestState, _StoredEvent
from foretell.server.store.rows import decode_context
from foretell.server.store.stored_names import STORED_KEYS, STORED_REASONS
from foretell.server.store.tokens import UserIdentity
from foretell.testing.agents import make_context, make_side

STORED_TYPES = {
    "context": DispatchContext,
    "deployed": Deployed,
    "event": _StoredEvent,
    "evidence": Evidence,
    "finding": Finding,
    "identity": UserIdentity,
    "inventory": Inventory,
    "observed": ObservedTarget,
    "planned_commit": PlannedCommit,
    "policy_sides": PolicySides,
    "pull_request": PullRequestState,
    "push": PushChanges,
    "repository": RepositoryRecord,
    "request": PlanRequest,
    "resource": ResourceChange,
    "verdict": Verdict,
}
# This isn't a snapshot, because `make snapshots` would accept a rename.
KNOWN_NAMES = Path(__file__).with_name("stored_names.txt")


def list_stored_names(schema: inspect.Type, path: str) -> Iterator[str]:
    """Yield each key, such as `finding.check`, and each enum value, as in `PATH=VALUE`."""
    if isinstance(schema, inspect.DataclassType):
        for field in schema.fields:
            key = STORED_KEYS.get(schema.cls, {}).get(field.name, field.name)
            yield f"{path}.{key}"
            yield from list_stored_names(field.type, f"{path}.{key}")
    elif isinstance(schema, inspect.EnumType):
        for member in schema.cls:
            value = (
                STORED_REASONS.get(member, member) if isinstance(member, Reason) else member.value
            )
            yield f"{path}={value}"
    elif isinstance(schema, inspect.CollectionType):
        yield from list_stored_names(schema.item_type, path)
    elif isinstance(schema, inspect.UnionType):
        for alternative in schema.types:
            yield from list_stored_names(alternative, path)


def test_stored_names_never_change() -> None:
    names = set[str]()
    for path, type_ in STORED_TYPES.items():
        names.update(list_stored_names(inspect.type_info(type_), path))

    known = set(KNOWN_NAMES.read_text().splitlines())
    assert not known - names, "existing rows use these names: keep them in stored_names.py"
    assert not names - known, f"add these names to {KNOWN_NAMES.name}"


@pytest.mark.parametrize("reason", Reason)
def test_each_reason_survives_a_round_trip(reason: Reason) -> None:
    assert decode(Reason, dump(reason)) is reason


@pytest.mark.parametrize(
    ("old_keys", "resource_config", "guesses"),
    [
        ({"assumedAliases": ["https://a.test/b"]}, {}, Guesses(("https://a.test/b",))),
        ({"question": "{{ resource.config.question }}"}, {"question": "?"}, Guesses(ambiguity="?")),
    ],
)
def test_a_queued_job_keeps_the_guesses_in_its_config(
    old_keys: dict[str, object], resource_config: dict[str, str], guesses: Guesses
) -> None:
    side = replace(make_side({"path": "web", **old_keys}), resource={"config": resource_config})

    context = decode_context(dump(make_context("manifests", current=side, proposed=side)))

    expected = replace(side, agent_config={"path": "web"}, guesses=guesses)
    assert context.current == context.proposed == expected
