"""Renaming a field of a stored class needs a migration."""

from collections.abc import Iterator
from pathlib import Path

from msgspec import inspect

from foretell.model.delivery import ReportDelivery
from foretell.model.finding import Finding
from foretell.model.inputs.context import Deployed
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import Inventory
from foretell.model.plan import PlanRequest, UnreadFile
from foretell.model.results.change import ResourceChange
from foretell.model.results.evidence import Evidence
from foretell.model.results.result import PolicySides
from foretell.model.results.round_facts import RoundFacts
from foretell.model.status.commit_report import RepositoryRecord
from foretell.model.status.since_last_push import PlannedCommit, PushChanges
from foretell.model.verdict import Verdict
from foretell.server.store.inventory import ObservedTarget
from foretell.server.store.pull_requests import PullRequestState, _StoredEvent
from foretell.server.store.tokens import UserIdentity
from tests.support.golden import assert_golden

STORED_TYPES = {
    "context": DispatchContext,
    "delivery": ReportDelivery,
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
    "unread_file": UnreadFile,
    "verdict": Verdict,
}
KNOWN_NAMES = Path(__file__).with_name("stored_names.txt")


def list_stored_names(schema: inspect.Type, path: str) -> Iterator[str]:
    """Yield each key, such as `finding.check`, and each enum value, as in `PATH=VALUE`."""
    if isinstance(schema, inspect.DataclassType | inspect.StructType):
        for field in schema.fields:
            yield f"{path}.{field.encode_name}"
            yield from list_stored_names(field.type, f"{path}.{field.encode_name}")
    elif isinstance(schema, inspect.EnumType):
        for member in schema.cls:
            yield f"{path}={member.value}"
    elif isinstance(schema, inspect.CollectionType):
        yield from list_stored_names(schema.item_type, path)
    elif isinstance(schema, inspect.UnionType):
        for alternative in schema.types:
            yield from list_stored_names(alternative, path)


def test_stored_names_only_change_with_a_migration() -> None:
    names = set[str]()
    for path, type_ in STORED_TYPES.items():
        names.update(list_stored_names(inspect.type_info(type_), path))
    names.update(list_stored_names(inspect.type_info(RoundFacts), "evidence"))  # the same object

    known = set(KNOWN_NAMES.read_text().splitlines())
    assert not known - names, "existing rows use these names: convert them in a migration"

    # This comes last, so that `make snapshots` only adds names, and never accepts a rename.
    assert_golden(KNOWN_NAMES, "".join(f"{name}\n" for name in sorted(names)))
