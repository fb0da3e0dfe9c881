"""Records of deployed versions, for tests that save them without the step `record`."""

from collections.abc import Iterable

from foretell.model.inputs.context import Deployed, InventorySnapshot, Version
from foretell.model.inputs.inventory import AgentSpec
from foretell.model.plan import JsonObject


def make_record(
    version: Version, variables: JsonObject | None = None, *, agents: Iterable[AgentSpec] = ()
) -> Deployed:
    """Return a record whose snapshot has only these agents."""
    snapshot = InventorySnapshot(tuple(agents), {}, deployment={}, environment={}, resource={})
    return Deployed(version, snapshot, "pipeline", variables)
