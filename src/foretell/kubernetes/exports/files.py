"""Read the exports of a cluster from the trunk's checkout, or from the files of a job."""

from collections.abc import Sequence
from pathlib import Path

from foretell.engine.agent.repository import fetch_checkout
from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.kubernetes.exports.selection import ExportSelection, LocalExport, select_exported
from foretell.kubernetes.findings.cluster import ClusterInput, ClusterObject
from foretell.kubernetes.sources.services import RenderServices
from foretell.model.inputs.exports import ExportFile
from foretell.system.isolation.process import ProcessError
from foretell.system.tree import safe_join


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
    return replace(selection, problems=[*problems, *selection.problems])


async def _locate(export: ExportFile, services: RenderServices) -> Path:
    if export.checkout is None:
        return Path(export.path)
    provider = services.checkouts
    checkout = await fetch_checkout(export.checkout, provider, services.tools, services.plan_id)
    return safe_join(await provider.planned.check_out(checkout), export.path)
