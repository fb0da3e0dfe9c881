"""Plan the charts, overlays and manifests that read some changed files, each on its own."""

from collections.abc import Callable, Mapping, Sequence

from foretell.discovery.inventory_pair import RevisionInventories
from foretell.discovery.standalone_sources import StandaloneSources
from foretell.engine.planned import PlanInputs
from foretell.inventory.load.read import LoadedInventory, with_discovered_items
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files import RepositoryFiles, open_checkouts
from foretell.model.evidence import SourceUse
from foretell.model.plan_report import PlanReport
from foretell.planning.change import PlannedChange
from foretell.planning.planner import Planner

UsesByFile = Mapping[str, Sequence[SourceUse]]
"""Maps a changed file to the Flux and Argo CD objects that may read it. There can be none."""

SourceFinder = Callable[[RepositoryFiles, str, DiscoveryModel, UsesByFile], StandaloneSources]
"""Chooses the sources to render. The string is the repository's URL."""


async def plan_standalone(
    find: SourceFinder, change: PlannedChange, planner: Planner, uses: UsesByFile
) -> tuple[list[PlanReport], StandaloneSources]:
    """Find the sources that read the files in `uses`, and plan them."""
    all_inputs, sources = await planner.isolation.run(_find_standalone_sources, find, change, uses)
    return await planner.plan(all_inputs), sources


def _find_standalone_sources(
    find: SourceFinder, change: PlannedChange, uses: UsesByFile
) -> tuple[Sequence[PlanInputs], StandaloneSources]:
    """Build the inputs to plan. This parses the head's files, so it runs in the sandbox."""
    files = open_checkouts(change.changes.base, change.changes.head)
    settings = change.discovery
    settings = settings.model_copy(update={"branch": change.origin.choose_branch(settings)})
    sources = find(files, change.origin.url, settings, uses)

    empty = LoadedInventory(workspace=change.workspace, compare=change.compare)
    base = with_discovered_items(empty, sources.base)
    head = with_discovered_items(empty, sources.head)
    inventories = RevisionInventories(base, head, assumptions=sources.assumptions)
    all_inputs = inventories.make_plan_inputs(
        change.base, change.head, change.changes, authority="trusted"
    )
    return all_inputs, sources
