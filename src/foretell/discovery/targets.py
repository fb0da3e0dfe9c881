"""Turn the roots of a repository into named targets.

Everything is decided once for all revisions together. So the same thing has the same name in each,
and a guess can't differ between them and look like a change.
"""

import glob
import posixpath
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property, partial
from itertools import filterfalse
from typing import Any

from foretell.discovery.aliases import RepositoryAliases
from foretell.discovery.ambiguities import Ambiguity
from foretell.discovery.apps import AppList
from foretell.discovery.graph import SourceGraph
from foretell.discovery.helmfiles import DEFAULT_ENVIRONMENT, read_helmfile_names
from foretell.discovery.layout import RepositoryLayout, is_skipped, read_layout
from foretell.discovery.names import (
    PathNames,
    is_generic,
    is_in_environments_directory,
    make_slug,
    read_names,
    shorten,
)
from foretell.discovery.overlays import is_base_of_other_environment, read_overlay_names
from foretell.discovery.proposals import LineProposer
from foretell.discovery.roots import Roots, list_installable_charts
from foretell.discovery.suggestions import declare_path
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.discovery.terraform.list_writer import format_directory_line
from foretell.discovery.terraform.stacks import RepositoryStackFinder
from foretell.discovery.values import EnvironmentFiles, find_values_files
from foretell.errors import InvalidRequest
from foretell.inventory.load.schema import AppListModel, DiscoveryModel, StackListModel
from foretell.kubernetes.renderers import find_file_renderer
from foretell.kubernetes.sources.files import RepositoryFiles, is_within
from foretell.model.names import DEFAULTS_DESTINATION, TargetNames
from foretell.text.globs import matches_any
from foretell.text.nested import get_field
from foretell.text.paths import list_parents
from foretell.text.stages import is_production
from foretell.text.yaml.reading import load_documents


@dataclass(frozen=True, slots=True)
class Discovery:
    """The targets of all revisions, and what a person may want to correct.

    `proposals` has a line of `discovery.apps` for the path of each target and ambiguity.
    `from_workflows` are the paths whose line says what CI runs.
    """

    targets: Sequence[DiscoveredTarget]
    aliases: RepositoryAliases
    ambiguities: Sequence[Ambiguity]
    stacks: RepositoryStackFinder
    apps: AppList
    proposals: Mapping[str, Any]
    from_workflows: Collection[str]


def build_graph(
    files: RepositoryFiles, url: str, settings: DiscoveryModel
) -> tuple[SourceGraph, RepositoryAliases]:
    """Return the graph and the URLs of the repository whose remote is `url`."""
    layout = read_layout(files)
    aliases = RepositoryAliases(layout, url, settings)
    values_files = find_values_files(layout, list_installable_charts(layout))
    return SourceGraph(layout, aliases, values_files), aliases


def build_targets_at(
    graph: SourceGraph, path: str, settings: DiscoveryModel
) -> Iterator[DiscoveredTarget]:
    """Yield the targets of a source, whether or not it's a root. They aren't named yet."""
    return _TargetBuilder(graph, set(), settings).build(path)


def discover(
    files: RepositoryFiles,
    origin: tuple[str, str],
    settings: DiscoveryModel,
    stack_lists: Sequence[StackListModel],
    app_lists: Sequence[AppListModel | None],
) -> Discovery:
    """Find the targets of a repository. `origin` has its name, and its git remote or "".

    The lists are those in each revision's own inventory, or are empty.
    """
    name, url = origin
    graph, aliases = build_graph(files, url, settings)
    roots = Roots(graph.layout, graph, graph.values_files)
    builder = _TargetBuilder(graph, roots.deployed, settings)
    stacks = RepositoryStackFinder(graph.layout, settings, stack_lists)
    targets = builder.add_declared(builder.build_all(roots, stacks.included), app_lists)
    proposer = LineProposer(files, targets, partial(build_targets_at, graph, settings=settings))

    targets = _keep_names_of_moved_targets([*targets, *_build_stacks(stacks)], files, graph)
    targets = _name_targets(_share_cluster_secrets(targets, graph.layout, graph), name)
    targets = _mark_without_deployer(targets, graph, settings)

    ambiguities = []
    removed = _ask_about_removed(targets, files)
    for ambiguity in (*roots.ambiguities, *builder.ambiguities, *removed, *proposer.ambiguities):
        source, path = ambiguity.source or "", ambiguity.paths[0]
        is_resolved = builder.apps.is_listed(source) or builder.apps.is_undeployed(path)
        if not (is_resolved or matches_any(path, [*settings.include, *settings.exclude])):
            ambiguities.append(
                replace(ambiguity, suggestion=declare_path(source, proposer.propose(source)))
            )
    return Discovery(
        targets, aliases, ambiguities, stacks, builder.apps, proposer.lines, proposer.from_workflows
    )


class _TargetBuilder:
    """Builds the targets of each kind of root, and collects the ambiguities about them."""

    def __init__(self, graph: SourceGraph, deployed: set[str], settings: DiscoveryModel) -> None:
        self._layout, self._graph, self._settings = graph.layout, graph, settings
        self._files, self._deployed = graph.layout.files, deployed
        self.ambiguities: list[Ambiguity] = []

    @cached_property
    def apps(self) -> AppList:
        return AppList(self._settings.apps, self._layout)

    def _is_left_out(self, path: str) -> bool:
        return matches_any(path, self._settings.exclude) or self.apps.is_undeployed(path)

    def build_all(self, all_roots: Roots, stacks: Collection[str]) -> list[DiscoveredTarget]:
        """Return the targets of the roots, and of the included paths that aren't for `stacks`."""
        layout, files, settings = self._layout, self._files, self._settings
        roots = set(filterfalse(self._is_left_out, all_roots.paths))
        manifests = (roots & files.files).difference(layout.programs)
        included = files.expand(settings.include)
        included = {path for path in included if not self._has_only_stacks(path, stacks)}
        guessed = filterfalse(self._is_in_declared_directory, manifests - included)
        targets = list(self._build_manifests(sorted(guessed), all_roots))
        helmfiles = filterfalse(self._is_left_out, layout.helmfiles.roots)
        for path in dict.fromkeys((*sorted((roots - manifests) | included), *helmfiles)):
            if not self.apps.is_listed(path):
                targets += self.build(path)
        return targets

    def _is_in_declared_directory(self, manifest: str) -> bool:
        """A subdirectory for one environment, such as `k8s/prod`, isn't a part of `k8s`."""
        directories = set(filterfalse(self._layout.is_package, self.apps.deployed))
        return _find_manifest_directory(manifest, directories) in directories

    def add_declared(
        self, guessed: Sequence[DiscoveredTarget], app_lists: Sequence[AppListModel | None]
    ) -> list[DiscoveredTarget]:
        """Return the guessed targets, and those of `discovery.apps`. Raises InvalidRequest."""
        layout, targets = self._layout, list(guessed)
        separate = {*self.apps.deployed, *layout.charts, *layout.kustomizations, *self._deployed}
        separate.update(target.path for target in guessed)
        own_lists = [AppList(model, layout) for model in app_lists]
        for path in sorted(self.apps.deployed):
            guesses = list(self.build(path))
            if not (layout.is_package(path) or path in self._deployed):
                exclude = _escape_paths(path, self._list_other_paths(path, separate, set()))
                guesses = [replace(guess, exclude=exclude) for guess in guesses]
            for position, revision in enumerate(self._files.revisions):
                own = [guess for guess in guesses if guess.revision == position]
                for target in self.apps.declare(path, own):
                    is_typo = not self._files.files.issuperset(target.files)
                    if is_typo or revision.files.issuperset(target.files) or not own_lists:
                        targets.append(target)
                        continue
                    # A change adds, renames or deletes a values file together with its line.
                    for other in own_lists[position].declare(path, own):
                        if other.names == target.names:
                            targets.append(replace(target, files=other.files))
        return targets

    def _has_only_stacks(self, path: str, stacks: Collection[str]) -> bool:
        if self._layout.is_package(path) or not any(is_within(x, {path}) for x in stacks):
            return False
        return path in stacks or not any(is_within(x, {path}) for x in self._layout.manifests)

    def build(self, path: str) -> Iterator[DiscoveredTarget]:
        """Yield the targets of a helmfile, a chart, a program, a directory or a manifest."""
        if path in self._layout.helmfiles.roots:
            return self._build_helmfile(path)
        if path in self._layout.charts and path not in self._layout.kustomizations:
            return self._build_chart(path, self._graph.values_files.get(path, ()))
        return iter(list(self._build_program(path)) or self._build_directory(path))

    def _build_directory(self, path: str) -> Iterator[DiscoveredTarget]:
        """Yield the targets of a kustomization or a Flux cluster."""
        files, marker = self._files, self._layout.kustomizations.get(path)
        revisions = files.list_revisions(path)
        names = read_overlay_names(self._layout, path)
        if marker and files.list_revisions(marker) == revisions:
            return _make_targets(Tool.KUSTOMIZE, path, names, revisions)
        if marker:
            # This agent renders a directory with or without a kustomization. But if the other
            # revision has only subdirectories here, they aren't the same target.
            children = (child for child in files.list_children(path) if child in files.files)
            yaml_files = (child for child in children if child.endswith((".yaml", ".yml")))
            revisions = files.list_revisions(marker).union(*map(files.list_revisions, yaml_files))
        return _make_targets(Tool.MANIFESTS, path, names, revisions)

    def _build_program(self, path: str) -> Iterator[DiscoveredTarget]:
        """Yield the targets of a file that a renderer claims, or of the directory that has one."""
        for file in self._files.list_children(path) or [path]:
            renderer = find_file_renderer(file)
            if renderer and path in (file, target_path := renderer.get_target_path(file)):
                stem = posixpath.splitext(file)[0] if target_path == file else target_path
                tool, revisions = Tool(renderer.agent_type), self._files.list_revisions(file)
                yield from _make_targets(tool, target_path, read_names(stem), revisions)

    def _build_manifests(
        self, manifests: Sequence[str], roots: Roots
    ) -> Iterator[DiscoveredTarget]:
        """Yield a target for each outermost directory of plain manifests."""
        layout = self._layout
        # The top of the repository also has unrelated files, so each manifest there is on its own.
        directories = set(map(posixpath.dirname, manifests)) - {""}
        directories = {
            directory for directory in directories if not is_within(directory, roots.deployed)
        }
        groups = defaultdict(list)
        for file in manifests:
            groups[_find_manifest_directory(file, directories)].append(file)
        separate = {
            *groups,
            *self.apps.deployed,
            *layout.charts,
            *layout.kustomizations,
            *roots.deployed,
            *roots.included,
            *layout.programs,
            *(item.get_target_path(x) for x in layout.programs if (item := find_file_renderer(x))),
        }
        for path, group in groups.items():
            others = self._list_other_paths(path, separate, {*group, *self._find_sources(group)})
            exclude = _escape_paths(path, others)
            revisions = frozenset[int]().union(*map(self._files.list_revisions, group))
            for target in _make_targets(Tool.MANIFESTS, path, read_names(path), revisions):
                yield replace(target, exclude=exclude)

    def _find_sources(self, group: Sequence[str]) -> Iterator[str]:
        """Yield the files beside Flux objects that have their GitRepository.

        The objects need them, even if they also deploy them.
        """
        objects = self._layout.gitops_objects
        for file in group:
            names = {item.source for item in objects.get(file, ()) if item.source}
            for other in self._files.list_children(posixpath.dirname(file)) if names else ():
                sources = (item for item in objects.get(other, ()) if item.kind == "GitRepository")
                if any(source.name in names for source in sources):
                    yield other

    def _list_other_paths(self, directory: str, separate: set[str], own: set[str]) -> Iterator[str]:
        """Yield the paths in a directory of manifests that aren't planned with it."""
        for path in self._files.list_children(directory):
            is_other = (
                path in separate
                or self._is_skipped_in(directory, path)
                or matches_any(path, self._settings.exclude)
                or self.apps.is_left_out_of_directory(path)
            )
            if is_other and own.isdisjoint(self._files.list_files(path)):
                yield path
            else:
                yield from self._list_other_paths(path, separate, own)

    def _is_skipped_in(self, directory: str, path: str) -> bool:
        """Return whether an entry of a manifest directory is left out for a name like `vendor`."""
        # A change must not hide its new manifests by naming their directory `fixtures`.
        if 0 not in self._files.list_revisions(path):
            return False

        # A line of `discovery.apps` covers all manifests below its path, and may name `examples`.
        manifests = self._layout.manifests
        declared = [parent for parent in list_parents(path) if parent in self.apps.deployed]
        if any(is_skipped(f"{parent}/") for parent in declared):
            return False
        if declared and any(file in manifests for file in self._files.list_files(path)):
            return False

        # kubectl applies hidden files too, so a manifest isn't skipped for its own name.
        if path in manifests:
            return is_skipped(f"{directory}/")
        return is_skipped(path if path in self._files.files else f"{path}/")

    def _build_chart(self, chart: str, values_files: Sequence[str]) -> Iterator[DiscoveredTarget]:
        """Yield a target for each environment of a chart."""
        name = posixpath.basename(chart)
        chart_name = _read_chart_name(self._files, chart)
        # A chart called `sandbox` isn't an environment, but `envs/sandbox` is.
        path = chart if is_in_environments_directory(chart) else posixpath.dirname(chart)
        environment = read_names(path).environment
        if name in ("", environment) or is_generic(name):
            name = chart_name
        is_gitops = bool(self._graph.list_objects(chart))
        targets = [
            DiscoveredTarget(
                revision,
                Tool.APP_OF_APPS if is_gitops else Tool.HELM,
                chart,
                name,
                environment,
                release_name=make_slug(chart_name or name),
            )
            for revision in self._files.list_revisions(posixpath.join(chart, "Chart.yaml"))
        ]
        return self._split_by_environment(chart, targets, values_files)

    def _build_helmfile(self, path: str) -> Iterator[DiscoveredTarget]:
        """Yield a target for each environment of a helmfile."""
        names = read_helmfile_names(path)
        for revision, environments in self._layout.helmfiles.list_environments(path).items():
            for name in environments:
                is_named_by_path = name == DEFAULT_ENVIRONMENT and names.environment
                yield DiscoveredTarget(
                    revision,
                    Tool.HELMFILE,
                    path,
                    names.deployment,
                    names.environment if is_named_by_path else name,
                    names.cluster,
                    helmfile_environment=name,
                )

    def _split_by_environment(
        self, path: str, targets: Sequence[DiscoveredTarget], candidates: Sequence[str]
    ) -> Iterator[DiscoveredTarget]:
        """Yield a copy of each target for each environment that has a file."""
        candidates = [
            file
            for file in candidates
            if not matches_any(file, self._settings.exclude)
            and (path in self.apps.deployed or not self.apps.is_undeployed(file))
            and (file.startswith(f"{path}/") or not is_within(file, self._deployed))
        ]
        split = EnvironmentFiles(self._files, path, candidates)
        self.ambiguities += split.ambiguities
        environments = [
            split.list_files(self._files.revisions[target.revision]) for target in targets
        ]
        # Production may run on the defaults. This is decided for all revisions together, or adding
        # `values-prod.yaml` would look like a removed target.
        has_default = not all(any(map(is_production, names)) for names in environments)
        for target, files_by_environment in zip(targets, environments, strict=True):
            if has_default:
                yield replace(target, is_beside_values_files=any(environments))
            for environment, files in files_by_environment.items():
                yield replace(target, environment=environment, files=files)


def _escape_paths(directory: str, paths: Iterable[str]) -> tuple[str, ...]:
    return tuple(glob.escape(path.removeprefix(f"{directory}/")) for path in paths)


def _read_chart_name(files: RepositoryFiles, chart: str) -> str:
    """Return the name in the first valid version of Chart.yaml, or ""."""
    for revision in files.revisions:
        content = revision.read(posixpath.join(chart, "Chart.yaml")) or b""
        with suppress(InvalidRequest):
            for document in load_documents(content, source=chart):
                return str(get_field(document.value, "name") or "")
    return ""


def _build_stacks(finder: RepositoryStackFinder) -> Iterator[DiscoveredTarget]:
    """Yield a target for each Terraform stack of each revision."""
    for directory, revisions in finder.stacks.items():
        # The line is a part of the config. If it differed, the stack would count as changed.
        line = format_directory_line(directory, revisions[max(revisions)])
        for revision, stacks in revisions.items():
            for stack in stacks:
                yield DiscoveredTarget(
                    revision,
                    Tool.TERRAFORM,
                    directory,
                    stack.names.deployment,
                    stack.names.environment,
                    stack.names.cluster,
                    files=stack.variant.var_files,
                    variant=stack.variant,
                    list_line=line,
                    is_newcomer=not finder.is_vouched_for(stack),
                )


def _make_targets(
    tool: Tool, path: str, names: PathNames, revisions: Iterable[int]
) -> Iterator[DiscoveredTarget]:
    for revision in revisions:
        yield DiscoveredTarget(
            revision, tool, path, names.deployment, names.environment, names.cluster
        )


def _find_manifest_directory(file: str, directories: set[str]) -> str:
    """Return the directory to plan `file` with, or `file` itself if it's planned on its own.

    It picks the outermost of `directories` that contains the file and has the file's environment.
    For example, `k8s/db/pvc.yaml` can belong to `k8s`, but `k8s/prod/pvc.yaml` belongs to
    `k8s/prod`.
    """
    environment = read_names(file).environment
    for directory in reversed(list(list_parents(file))):
        if directory in directories and read_names(directory).environment == environment:
            return directory
    return file


def _keep_names_of_moved_targets(
    targets: Sequence[DiscoveredTarget], files: RepositoryFiles, graph: SourceGraph
) -> list[DiscoveredTarget]:
    """Give a target that was only moved the same names in both revisions: the new ones."""
    only_once = [target for target in targets if len(files.list_revisions(target.path)) == 1]
    removed = {target for target in only_once if target.revision == 0}
    added = [target for target in only_once if target.revision == 1]
    if not (removed and added):
        return list(targets)

    def identify(target: DiscoveredTarget) -> tuple[object, ...]:
        paths = {*files.list_files(target.path), *graph.list_parts(target.path)}
        contents = frozenset(filter(None, map(files.revisions[target.revision].read, paths)))
        return target.tool, target.environment, target.resource, contents

    added_by_identity = {identify(target): target for target in added}

    def rename(target: DiscoveredTarget) -> DiscoveredTarget:
        new = added_by_identity.pop(identify(target), target)
        return replace(target, deployment=new.deployment, release_name=new.release_name)

    return [rename(target) if target in removed else target for target in targets]


def _share_cluster_secrets(
    targets: Sequence[DiscoveredTarget], layout: RepositoryLayout, graph: SourceGraph
) -> list[DiscoveredTarget]:
    """Give each target with a `clusters` generator the cluster Secrets of the targets without one.

    If there are several such targets, each gets only the Secrets that may be for its environment.
    """
    if not layout.cluster_secrets:
        return list(targets)
    generators = {
        file
        for file, objects in layout.gitops_objects.items()
        if any(item.has_cluster_generator for item in objects)
    }
    hubs, secrets = set(), set()
    for target in targets:
        excluded = {f"{glob.escape(target.path)}/{pattern}" for pattern in target.exclude}
        reach = graph.find_reach(target.path).paths & (generators | layout.cluster_secrets)
        files = {file for file in reach if not is_within(glob.escape(file), excluded)}
        if files & generators:
            hubs.add((target.path, target.environment))
        elif target.tool is Tool.KUSTOMIZE and files & graph.list_parts(target.path):
            secrets.add((target.path, target.environment))
        else:
            secrets |= {(file, target.environment) for file in files.intersection(layout.manifests)}
    environments = {environment for _, environment in hubs} - {""}

    def add_secrets(target: DiscoveredTarget) -> DiscoveredTarget:
        others = environments - {target.environment}
        paths = {path for path, environment in secrets if environment not in others}
        return replace(target, cluster_secrets=tuple(sorted(paths)))

    return [
        add_secrets(item) if (item.path, item.environment) in hubs else item for item in targets
    ]


def _mark_without_deployer(
    targets: Sequence[DiscoveredTarget], graph: SourceGraph, settings: DiscoveryModel
) -> list[DiscoveredTarget]:
    """Set `lacks_deployer`, and leave out what a deployer that is switched off would deploy.

    A changed deployer doesn't count, so a change can't relax its own checks.
    """
    files = graph.layout.files
    if not any(
        graph.list_deployed(file) and not (is_skipped(file) or files.has_changed(file))
        for file in graph.layout.gitops_objects
    ):
        return list(targets)
    included = files.expand(settings.include)

    def lacks_deployer(target: DiscoveredTarget) -> bool:
        is_listed = target.tool in (Tool.TERRAFORM, Tool.HELMFILE) or target.path in included
        return not (is_listed or target.is_declared or graph.list_objects(target.path))

    def is_switched_off(path: str) -> bool:
        if is_base_of_other_environment(graph, path):
            return False  # the deployer that reaches it belongs to the other environment
        return not all(map(files.has_changed, graph.find_deployers(path)))

    marked = (replace(target, lacks_deployer=lacks_deployer(target)) for target in targets)
    return [item for item in marked if not (item.lacks_deployer and is_switched_off(item.path))]


def _ask_about_removed(
    targets: Sequence[DiscoveredTarget], files: RepositoryFiles
) -> Iterator[Ambiguity]:
    """Ask about each root that the last revision removes: maybe nobody has ever deployed it."""
    last = len(files.revisions) - 1
    kept = {target.names for target in targets if target.revision == last}
    paths = {
        target.path
        for target in targets
        if target.names not in kept and target.tool not in (Tool.TERRAFORM, Tool.HELMFILE)
        if not target.lacks_deployer
    }
    for path in sorted(paths):
        if last not in files.list_revisions(path):
            yield Ambiguity(
                f"Was {path} deployed? The guess is yes, so its objects show as deleted. If it "
                "wasn't, removing it deletes nothing.",
                (path,),
                source=path,
            )


def _name_targets(targets: Sequence[DiscoveredTarget], repository: str) -> list[DiscoveredTarget]:
    """Give each target a slug, an environment and a resource that no other target has.

    A path with no name for one of them gets the name of the repository or of the deployment.
    """
    tools_by_slug = defaultdict(set)
    for target in targets:
        tools_by_slug[make_slug(target.deployment or repository)].add(target.tool)

    def fill_in(target: DiscoveredTarget) -> DiscoveredTarget:
        slug = make_slug(target.deployment or repository)
        is_first_tool = target.tool is min(tools_by_slug[slug], key=list(Tool).index)
        destination = target.resource or target.environment
        if target.is_beside_values_files and not (destination or target.is_declared):
            destination = DEFAULTS_DESTINATION
        names = TargetNames(slug, destination and shorten(destination), target.has_declared_name)
        return replace(
            target,
            report_names=None if target.tool is Tool.TERRAFORM else names,
            deployment=slug if is_first_tool else f"{slug}-{target.tool}",
            environment=shorten(target.environment or repository),
            resource=shorten(target.resource or slug),
        )

    named = list(map(fill_in, targets))
    counts = Counter((target.revision, target.names) for target in named)
    clashes = {key for (_, key), count in counts.items() if count > 1}
    return [
        replace(target, resource=shorten(f"./{target.path}"), report_names=None)
        if target.names in clashes
        else target
        for target in named
    ]
