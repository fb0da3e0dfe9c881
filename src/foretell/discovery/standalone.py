"""Find the sources to render standalone, because no known deployer renders a changed file."""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase

from foretell.discovery.aliases import RepositoryAliases
from foretell.discovery.apps import AppList
from foretell.discovery.graph import SourceGraph
from foretell.discovery.inventory import describe_targets
from foretell.discovery.layout import is_skipped
from foretell.discovery.names import shorten
from foretell.discovery.proposals import make_entry
from foretell.discovery.references import simplify
from foretell.discovery.suggestions import declare_path
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.discovery.targets import build_graph, build_targets_at
from foretell.engine.outcomes.source_notes import describe_revisions
from foretell.inventory.load import DiscoveredItems
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.helm.fingerprint import is_data_file
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.model.diagnostic import Assumption, AssumptionKind, make_suggestion
from foretell.model.names import TargetNames, is_collection
from foretell.model.result import SourceUse
from foretell.model.rollup import ASSUMED
from foretell.reasons import Reason
from foretell.text.globs import matches_any
from foretell.text.wording import join_names

_MAX_TARGETS = 200
_NAMESPACE = re.compile(r"[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?")


@dataclass(frozen=True, slots=True)
class StandaloneSource:
    """A source that is rendered on its own. `assumption` says why.

    `guess` has the names in its path. `suggestion` is set if a setting would let its deployer be
    followed. Otherwise, the path's entry in `discovery.apps` is suggested if it `can_be_listed`.
    """

    guess: DiscoveredTarget
    application: str
    assumption: str
    suggestion: str = ""
    kind: AssumptionKind = AssumptionKind.UNRENDERED_FILE
    can_be_listed: bool = True
    new_path: str | None = None
    """Set if the head has moved the source, so that both revisions get the same name."""

    @property
    def target(self) -> DiscoveredTarget:
        """The target to plan. Its path is its name, so it can't be mistaken for a real one."""
        guess = self.guess
        path = self.new_path or guess.path or "."
        tool = Tool.APP_OF_APPS if guess.tool is Tool.HELM else guess.tool
        environment = shorten(guess.environment or ASSUMED)
        return replace(
            guess,
            tool=tool,
            deployment=tool,
            environment=environment,
            resource=f"{path} ({environment})" if guess.files else path,
            report_names=TargetNames(self.application, guess.resource or guess.environment),
        )


@dataclass(frozen=True, slots=True)
class StandaloneSources:
    """What to render on its own.

    `inventories` has the inventory items for each revision, and `assumptions` an entry for each of
    their resources, by identifier. `unlisted` are the files in a kustomization's directory that no
    kustomization lists.
    """

    inventories: Sequence[DiscoveredItems]
    assumptions: Mapping[str, Assumption]
    unlisted: frozenset[str] = frozenset()
    strays: frozenset[str] = frozenset()
    """The deleted manifests that nothing has listed or deployed."""
    are_too_many: bool = False
    """Whether the inventories are empty, because they would exceed the limit for targets."""


def find_standalone_sources(
    files: RepositoryFiles,
    url: str,
    settings: DiscoveryModel,
    uses: Mapping[str, Sequence[SourceUse]],
    *,
    starts_at_deployers: bool,
) -> StandaloneSources:
    """Return the outermost sources that read the files in `uses`, unless a deployer renders them.

    `uses` has for each file what its deployers, if any, do with it. `url` is the repository's
    git remote. With `starts_at_deployers`, return the files whose Flux and Argo CD objects name
    such a source.
    """
    graph, aliases = build_graph(files, url, settings)
    apps = AppList(settings.apps, graph.layout)
    strays = frozenset(file for file, own in uses.items() if not own and _is_stray(graph, file))

    list_sources = _list_deployers if starts_at_deployers else _list_sources
    sources = []
    for file, own in uses.items():
        for source in list_sources(graph, file, own, settings):
            if not (file in strays or apps.is_listed(source.guess.path)):
                sources.append(source)

    standalone = collect_sources(
        sources, settings, aliases, splits_applications=starts_at_deployers
    )
    return replace(standalone, unlisted=frozenset(filter(graph.is_unlisted, uses)), strays=strays)


def collect_sources(
    sources: Iterable[StandaloneSource],
    settings: DiscoveryModel,
    aliases: RepositoryAliases,
    *,
    splits_applications: bool = False,
) -> StandaloneSources:
    """Return the inventories of the base and the head, with a target for each distinct source."""
    distinct: dict[tuple[object, ...], StandaloneSource] = {}
    for source in sources:
        distinct.setdefault((source.target.revision, source.target.names), source)

    # With only some of its sources, a file would look planned.
    are_too_many = len({source.target.names for source in distinct.values()}) > _MAX_TARGETS
    chosen = [] if are_too_many else list(distinct.values())

    settings = settings.model_copy(update={"repo_aliases": aliases.urls, "overrides": {}})
    inventories = [
        _describe(
            chosen, revision, settings, aliases.assumed, splits_applications=splits_applications
        )
        for revision in (0, 1)
    ]
    return StandaloneSources(inventories, _list_assumptions(chosen), are_too_many=are_too_many)


def _is_stray(graph: SourceGraph, file: str) -> bool:
    """Return whether a manifest is deleted that nothing has read, and that has deployed nothing."""
    layout = graph.layout
    if file in layout.files.revisions[-1].files or file in layout.gitops_objects:
        return False
    is_manifest = file.endswith((".yaml", ".yml")) and file not in layout.data_files
    is_standalone = graph.is_unlisted(file) or graph.find_outermost_readers(file) == {file}
    return is_manifest and is_standalone and not graph.find_deployers(file)


def _list_assumptions(sources: Sequence[StandaloneSource]) -> dict[str, Assumption]:
    assumptions = {}
    for source in sources:
        path = source.guess.path
        suggestion = source.suggestion
        if source.can_be_listed and not suggestion:
            line = make_entry([other.guess for other in sources if other.guess.path == path])
            suggestion = make_suggestion(**declare_path(path, line))

        is_undeployed = source.kind is AssumptionKind.UNPLANNED_SOURCE or is_skipped(f"{path}/")
        assumptions[source.target.identifier] = Assumption(
            source.kind, source.assumption, suggestion, is_probably_undeployed=is_undeployed
        )
    return assumptions


def _list_deployers(
    graph: SourceGraph, file: str, uses: Sequence[SourceUse], settings: DiscoveryModel
) -> Iterator[StandaloneSource]:
    for path in sorted(graph.find_deployers(file)):
        if not matches_any(path, settings.exclude):
            yield from (_make_source(x, file, ()) for x in build_targets_at(graph, path, settings))


def _list_sources(
    graph: SourceGraph, file: str, uses: Sequence[SourceUse], settings: DiscoveryModel
) -> Iterator[StandaloneSource]:
    rendered = {path for use in uses if not use.diagnostic for path in use.paths}
    blocked = [use for use in uses if use.diagnostic]
    named = {path for use in blocked for path in use.paths}
    for path in sorted(graph.find_outermost_readers(file, stop_at=rendered | named) - rendered):
        if matches_any(path, settings.exclude):
            continue
        deployers = _select_deployers(blocked, path)
        targets = list(build_targets_at(graph, path, settings))
        if not blocked and _may_be_other_values(graph, file, targets):
            yield from _list_with_values_file(graph, file, targets)
            continue
        for target in targets:
            exact = [use for use in deployers if path in use.paths]
            if target.tool in (Tool.HELM, Tool.APP_OF_APPS) and exact:
                yield from (_make_source(_with_values(graph, target, x), file, [x]) for x in exact)
            else:
                yield _make_source(target, file, deployers)


def _may_be_other_values(
    graph: SourceGraph, file: str, targets: Sequence[DiscoveredTarget]
) -> bool:
    """Return whether a file in a chart's directory may be values that none of its targets has."""
    chart = graph.layout.find_chart(file)
    if chart is None or file not in graph.layout.data_files:
        return False
    is_rendered = any(target.path == chart for target in targets)
    is_passed = any(file in target.files for target in targets)
    return is_rendered and not is_passed and is_data_file(posixpath.relpath(file, chart or "."))


def _list_with_values_file(
    graph: SourceGraph, file: str, targets: Sequence[DiscoveredTarget]
) -> Iterator[StandaloneSource]:
    """Yield the chart with this file as its values, once for each revision."""
    environment = posixpath.splitext(posixpath.basename(file))[0]
    for revision, target in {target.revision: target for target in targets}.items():
        if file in graph.layout.files.revisions[revision].files:
            source = _make_source(replace(target, environment=environment, files=(file,)), file, ())
            assumption = (
                f"{target.path or 'the chart'} was rendered with {file} as its values, because "
                "nothing else is known to use that file"
            )
            line = make_entry([*(other for other in targets if other.files), source.guess])
            suggestion = make_suggestion(**declare_path(target.path, line))
            yield replace(source, assumption=assumption, suggestion=suggestion)


def _select_deployers(uses: Sequence[SourceUse], path: str) -> Sequence[SourceUse]:
    """Return the deployers that most likely deploy a path. A template can stand for many."""

    def rank(use: SourceUse) -> tuple[bool, ...]:
        patterns = [pattern for pattern in map(simplify, use.paths) if pattern.strip("*/")]
        is_namesake = use.deployer.rpartition("/")[2] in path.split("/")
        return path in use.paths, any(fnmatchcase(path, x) for x in patterns), is_namesake

    best = max(map(rank, uses), default=())
    return [use for use in uses if rank(use) == best]


def _with_values(graph: SourceGraph, target: DiscoveredTarget, use: SourceUse) -> DiscoveredTarget:
    """Return a chart's target with the values files of its deployer, in place of guessed ones."""
    existing = graph.layout.files.revisions[target.revision].files
    name = use.deployer.rpartition("/")[2]
    return replace(target, environment=name, files=tuple(x for x in use.paths if x in existing))


def _make_source(
    target: DiscoveredTarget, file: str, deployers: Sequence[SourceUse]
) -> StandaloneSource:
    namespaces = {use.namespace for use in deployers if _NAMESPACE.fullmatch(use.namespace)}
    guess = replace(target, namespace=namespaces.pop() if len(namespaces) == 1 else "default")

    can_be_listed = all(use.is_replaced_by_listing for use in deployers)
    diagnostics = [
        use.diagnostic for use in deployers if use.diagnostic and use.diagnostic.suggestion
    ]
    if can_be_listed:  # the path's own entry says more than a made-up list of clusters
        diagnostics = [item for item in diagnostics if item.reason is not Reason.UNKNOWN_CLUSTERS]

    return StandaloneSource(
        guess=guess,
        application=_name_application(target, file),
        assumption=describe_assumption(target.path, deployers),
        suggestion=diagnostics[0].suggestion if diagnostics else "",
        can_be_listed=can_be_listed,
    )


def _name_application(target: DiscoveredTarget, file: str) -> str:
    """An overlay is often named after its cluster, and lies beside its changed base."""
    if target.is_chart:
        return target.deployment
    for path in (posixpath.commonpath([target.path, posixpath.dirname(file)]), target.path):
        for name in reversed(path.split("/")):
            if not (is_collection(name) or name in (target.environment, target.resource)):
                return name
    return target.path or "."


def describe_assumption(path: str, deployers: Sequence[SourceUse]) -> str:
    """Say why a path was rendered on its own."""
    return f"{path or '.'} was rendered on its own{_explain(deployers)}"


def _explain(deployers: Sequence[SourceUse]) -> str:
    if not deployers:
        return ", because nothing is known to deploy it"
    if all(use.revision and "*" not in simplify(use.revision) for use in deployers):
        return f", and {describe_revisions(deployers)}"
    titles = sorted({use.deployer for use in deployers})
    diagnostic = next(
        use.diagnostic.detail for use in deployers if use.diagnostic and use.deployer == titles[0]
    )
    return f", in place of {join_names(titles, limit=1)}: {diagnostic}"


def _describe(
    sources: Sequence[StandaloneSource],
    revision: int,
    settings: DiscoveryModel,
    assumed_aliases: Sequence[str],
    *,
    splits_applications: bool,
) -> DiscoveredItems:
    targets = [source.target for source in sources if source.guess.revision == revision]
    items = describe_targets(targets, settings, assumed_aliases)
    for agent in items.content["jobAgents"]:
        agent["config"]["applicationRows"] = splits_applications
    return items
