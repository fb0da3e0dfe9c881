"""Read the exports of a cluster from the trunk's checkout, or from the files of a job."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from foretell.engine.agent.repository import fetch_checkout
from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.kubernetes.exports.selection import ExportSelection, LocalExport, select_exported
from foretell.kubernetes.findings.cluster import ClusterInput, ClusterObject
from foretell.kubernetes.objects.identity import NAMESPACE, read_group_kind
from foretell.kubernetes.sources.services import RenderServices
from foretell.model.inputs.exports import ExportFile
from foretell.system.isolation.process import ProcessError
from foretell.system.tree import safe_join
from foretell.text.nested import get_map


async def read_exports(
    exports: Sequence[ExportFile], cluster: ClusterInput, services: RenderServices
) -> ExportSelection:
    """Return the objects that the checks of `cluster` need."""
    files = []
    problems = []
    for export in exports:
        try:
            files.append(LocalExport(await _locate(export, services), export.name))
        except AgentRejected as error:  # such as a link that leaves the repository
            problems.append(f"{export.name} can't be read: {error.message}")

    compared = {
        ClusterObject.read(manifest).identity
        for application in cluster.applications
        for manifest in (*application.unmasked.current, *application.unmasked.proposed)
    }
    in_git = compared | {ClusterObject.read(value).identity for value in cluster.related_objects}
    try:
        selection = await services.tools.isolation.run(
            select_exported, files, compared=compared, in_git=in_git
        )
    except ProcessError:
        names = ", ".join(file.name for file in files)
        problem = f"{names} takes too much time or memory to read. Export JSON, or fewer objects"
        selection = ExportSelection(problems=[problem])
    problems += _list_replaced_namespaces(selection, cluster)
    return replace(selection, problems=[*problems, *selection.problems])


def _list_replaced_namespaces(selection: ExportSelection, cluster: ClusterInput) -> Iterator[str]:
    """Git wins, although applying a new manifest keeps the labels that policies select by."""
    added = {
        values.name: get_map(values.after[0], "metadata", "labels")
        for application in cluster.applications
        for values in application.unmasked.changes
        if values.after and not values.before and read_group_kind(values.after[0]) == NAMESPACE
    }
    for live in selection.live_objects:
        name = live["metadata"]["name"]
        if read_group_kind(live) == NAMESPACE and name in added:
            labels = get_map(live, "metadata", "labels").keys() - {"kubernetes.io/metadata.name"}
            if labels - added[name].keys():
                yield f"the new Namespace `{name}` lacks labels that the exported one has"


async def _locate(export: ExportFile, services: RenderServices) -> Path:
    if export.checkout is None:
        return Path(export.path)
    provider = services.checkouts
    checkout = await fetch_checkout(export.checkout, provider, services.tools, services.plan_id)
    return safe_join(await provider.planned.check_out(checkout), export.path)
