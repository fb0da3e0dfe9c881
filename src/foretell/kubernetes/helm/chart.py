"""Open a chart in a repository, and add its missing dependencies so that helm can render it."""

import os
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path

from foretell.errors import AgentRejected
from foretell.frozen import Frozen
from foretell.kubernetes.helm.cache import store_chart
from foretell.kubernetes.helm.chart_info import ChartFiles, ChartInfo, read_chart
from foretell.kubernetes.helm.config import ChartReference
from foretell.kubernetes.helm.dependencies import (
    PulledCharts,
    add_dependencies,
    find_dependencies_to_pull,
)
from foretell.kubernetes.helm.files.metadata import Dependency
from foretell.kubernetes.helm.outdated_copies import describe_outdated_copies
from foretell.kubernetes.helm.pointers import ChartPointers, replace_pointers
from foretell.system.checkout_provider import CheckoutProvider, CheckoutTree
from foretell.system.isolation.sandbox import Isolation
from foretell.system.memory_cache import RunCache

_ARCHIVE_SUFFIXES = (".tgz", ".tar.gz")


class Chart(Frozen):
    """A chart with all its dependencies.

    Attributes:
        name: The chart's path or URL and its revision, for messages.
        path: A directory or a packed chart. It's a copy in the cache if it needs any edits.
        root: The repository's root, to which the paths of values files are relative. None if the
            chart doesn't come from a repository.
        warnings: A message for each outdated dependency in `charts/`.
        may_deploy_other_dependencies: One dependency in `charts/` is outdated, and another is
            missing. To deploy the chart, the user or Argo CD must run `helm dependency build`,
            which also replaces the outdated one that the plan rendered.
        pointers: Its files in Git LFS, for which `path` has placeholders.
    """

    name: str
    path: Path
    root: Path | None
    info: ChartInfo
    warnings: tuple[str, ...] = ()
    may_deploy_other_dependencies: bool = False
    pointers: ChartPointers = ChartPointers()

    @property
    def files(self) -> ChartFiles:
        return ChartFiles(self.path, self.info)


class ChartLoader(Frozen):
    """Opens the charts of a checkout, each once per run. `results` is shared between loaders.

    The author of a pull request can name any host as a dependency in Chart.yaml. So on a server,
    `pulls_dependencies` must be false unless `pull` restricts the hosts that it connects to.
    """

    checkouts: CheckoutProvider
    cache: Path
    pull: Callable[[ChartReference], Awaitable[Path]]
    isolation: Isolation
    results: RunCache
    plan_id: str
    pulls_dependencies: bool = False

    async def open(self, tree: CheckoutTree) -> Chart:
        """Return the chart at `tree`, after pulling its remote dependencies if that is allowed."""
        pulled: PulledCharts = {}
        if self.pulls_dependencies:
            references = await self.results.call(
                self.plan_id, self.isolation.run, find_dependencies_to_pull, tree
            )
            # Call `pull` each time: it checks that this target may use the dependency.
            pulled = {
                dependency: await self.pull(reference)
                for dependency, reference in references.items()
            }

        open_complete = partial(
            _open_with_dependencies,
            self.checkouts,
            self.isolation,
            tree,
            cache=self.cache,
            pulled=[*pulled.items()],
        )
        chart = await self.results.call(self.plan_id, open_complete)
        if chart.path.parent == self.cache:  # a copy with the dependencies, which may be evicted
            try:
                os.utime(chart.path)  # marks it as recently used
            except FileNotFoundError:
                return await open_complete()
        return chart


async def _open_with_dependencies(
    checkouts: CheckoutProvider,
    isolation: Isolation,
    tree: CheckoutTree,
    *,
    cache: Path,
    pulled: Sequence[tuple[Dependency, Path]],
) -> Chart:
    await checkouts.cache_limit.evict_if_full()
    return await isolation.run(open_chart, tree, cache, dict(pulled))


def open_chart(tree: CheckoutTree, cache: Path, pulled: PulledCharts) -> Chart:
    """Return the chart at `tree`, with its missing local and `pulled` dependencies added."""
    path = tree.resolve()
    if path.is_file():
        if not path.name.endswith(_ARCHIVE_SUFFIXES):
            raise AgentRejected(
                f"{tree.name} is a file: expected a directory or a packed chart (.tgz)"
            )
        return Chart(tree.name, path, tree.root, read_chart(path))
    if not path.is_dir():
        raise AgentRejected(f"there is no chart {tree.name}: check the path and the revision")

    root = tree.root.resolve()
    complete_chart, info = add_dependencies(path, root, cache, pulled)
    warnings = describe_outdated_copies(path, root) if info.dependencies else ()
    has_missing_dependencies = complete_chart != path

    pointers = ChartPointers()
    if info.has_pointers:
        files, pointers = replace_pointers(complete_chart, path.relative_to(root).as_posix())
        complete_chart, info = store_chart(files, cache)
    return Chart(
        name=tree.name,
        path=complete_chart,
        root=tree.root,
        info=info,
        warnings=warnings,
        may_deploy_other_dependencies=has_missing_dependencies and bool(warnings),
        pointers=pointers,
    )
