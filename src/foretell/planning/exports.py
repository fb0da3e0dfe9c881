"""Give each deployment of a change the exports of the clusters."""

from collections.abc import Iterator, Sequence

from foretell.engine.planned import PlanInputs, list_inventories
from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.model.inputs.context import Checkout
from foretell.model.inputs.exports import ExportFile, list_cluster_names
from foretell.model.inputs.inventory import Inventory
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
    # Without the base's names, a change that renames a cluster sees that it loses its export.
    unknown = _describe_unknown(exports, [one.inventory for one in change.all_inputs], change)
    notes = (f"`discovery.exports`: {text}" for text in unknown)
    return _add_exports(replace(change, ambiguities=(*change.ambiguities, *notes)), exports)


def add_given_exports(change: PlannedChange, exports: Sequence[ExportFile]) -> PlannedChange:
    """Add the files of `--export`. Raises InvalidRequest for an unknown cluster."""
    if not exports:
        return change
    inventories = list_inventories((change.whole or change).all_inputs)
    if problem := next(_describe_unknown(exports, inventories, change), None):
        raise InvalidRequest(f"--export: {problem}")
    return _add_exports(change, exports)


def _add_exports(change: PlannedChange, exports: Sequence[ExportFile]) -> PlannedChange:
    def add(inputs: PlanInputs) -> PlanInputs:
        hints = replace(inputs.hints, exports=(*inputs.hints.exports, *exports))
        return replace(inputs, hints=hints, base_configs=tuple(map(add, inputs.base_configs)))

    whole = change.whole and _add_exports(change.whole, exports)
    return replace(change, all_inputs=list(map(add, change.all_inputs)), whole=whole)


def _describe_unknown(
    exports: Sequence[ExportFile], inventories: Sequence[Inventory], change: PlannedChange
) -> Iterator[str]:
    clusters = {
        (str(entry.get("environment") or ""), str(entry.get("name")))
        for entry in change.discovery.clusters
    }
    for inventory in {id(one): one for one in inventories}.values():  # deployments may share one
        environments = [environment.name for environment in inventory.environments]
        for resource in inventory.resources:
            # Only selectors can tell which environments have a resource that isn't discovered.
            own = [resource.metadata["environment"]] if change.is_discovered else environments
            clusters.update((environment, resource.name) for environment in own)

    known = {name for cluster in clusters for name in list_cluster_names(*cluster)}
    listed = join_names(sorted({one or name for one, name in clusters}), _MAX_LISTED_NAMES)
    for name in dict.fromkeys(export.cluster for export in exports):
        if name not in known:
            yield f"no environment or cluster is named `{name}` (the repository has: {listed})"
