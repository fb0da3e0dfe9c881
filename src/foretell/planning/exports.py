"""Give each deployment of a change the exports of the clusters."""

from collections.abc import Iterator, Sequence

from foretell.engine.planned import PlanInputs, list_inventories
from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.model.inputs.context import Checkout
from foretell.model.inputs.exports import ExportFile, list_cluster_names
from foretell.planning.change import PlannedChange
from foretell.text.wording import join_names

_MAX_LISTED_NAMES = 20


def add_committed_exports(change: PlannedChange, trusted: Checkout) -> PlannedChange:
    """Add the files of `discovery.exports`, as the `trusted` revision has them."""
    exports = [
        ExportFile(cluster, name=path, path=path, checkout=trusted)
        for cluster, paths in change.discovery.exports.items()
        for path in paths
    ]
    if not exports:
        return change
    notes = (f"`discovery.exports`: {text}" for text in _describe_unknown(change, exports))
    return _add_exports(replace(change, ambiguities=(*change.ambiguities, *notes)), exports)


def add_given_exports(change: PlannedChange, exports: Sequence[ExportFile]) -> PlannedChange:
    """Add the files of `--export`. Raises InvalidRequest for an unknown cluster."""
    if not exports:
        return change
    if problem := next(_describe_unknown(change.whole or change, exports), None):
        raise InvalidRequest(f"--export: {problem}")
    return _add_exports(change, exports)


def _add_exports(change: PlannedChange, exports: Sequence[ExportFile]) -> PlannedChange:
    def add(inputs: PlanInputs) -> PlanInputs:
        hints = replace(inputs.hints, exports=(*inputs.hints.exports, *exports))
        return replace(inputs, hints=hints, base_configs=tuple(map(add, inputs.base_configs)))

    whole = change.whole and _add_exports(change.whole, exports)
    return replace(change, all_inputs=list(map(add, change.all_inputs)), whole=whole)


def _describe_unknown(change: PlannedChange, exports: Sequence[ExportFile]) -> Iterator[str]:
    inventories = list_inventories(change.all_inputs)
    environments = {one.name for inventory in inventories for one in inventory.environments}
    resources = {one.name for inventory in inventories for one in inventory.resources}
    of_hubs = {
        name
        for entry in change.discovery.clusters
        for name in list_cluster_names(str(entry.get("environment") or ""), str(entry.get("name")))
    }
    for name in dict.fromkeys(export.cluster for export in exports):
        environment, _, resource = name.partition("/")
        is_resource = environment in environments and resource in resources
        if not (name in environments or name in of_hubs or is_resource):
            known = join_names(sorted(environments | of_hubs), _MAX_LISTED_NAMES) or "none"
            yield f"no environment or cluster is named `{name}` (the repository has: {known})"
