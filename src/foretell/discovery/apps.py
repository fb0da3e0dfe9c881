"""Build the Kubernetes targets that `discovery.apps` lists (ADR 12).

Each *entry* maps a path, a glob or the URL of a chart to its environments:

    paths:
      clusters/prod: [prod]                  one target
      charts/web:                            two targets
        environments: [staging, prod]
        valuesFiles: ["values-{{ environment.name }}.yaml"]
      charts/service:                        two targets, which are deployments of their own
        environments: [prod]
        releases:
          orders: {namespace: orders}
          billing: {namespace: billing}

A target has only what its entry states. The files determine just its tool and its default name, and
an import rule keeps this module apart from the code that guesses.

A mistake in an entry isn't raised, because the pull request that repairs it must be able to pass.
`find_problems` returns it instead, and `list_edits.py` decides whether it fails the check.
"""

import posixpath
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import combinations
from typing import Any, NamedTuple

from pydantic import ValidationError

from foretell.discovery.names import (
    UNNAMED_ENVIRONMENT,
    PathNames,
    make_slug,
    make_template_variables,
)
from foretell.discovery.path_targets import build_path_targets, make_target
from foretell.discovery.scan.helmfiles import (
    DEFAULT_ENVIRONMENT,
    Helmfiles,
    is_helmfile,
    read_helmfile_names,
)
from foretell.discovery.scan.layout import RepositoryLayout
from foretell.discovery.scan.packed_charts import has_packed_deployer
from foretell.discovery.scan.references import may_render_deployer, passes_deployer_source
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.inventory.load.schema import (
    AppEnvironmentModel,
    AppListModel,
    AppOptionsModel,
    AppPathModel,
    AppReleaseModel,
    is_chart_url,
)
from foretell.inventory.template import render_in_process
from foretell.inventory.validation import find_closest
from foretell.kubernetes.helm.values import merge_values, nest_value
from foretell.kubernetes.sources.files.both_revisions import RevisionIndex, RevisionTree
from foretell.kubernetes.sources.set_values import (
    format_placeholder,
    is_named_like_switch,
    is_single_key,
)
from foretell.model.inputs.secret_reference import find_secret_references, read_secret_reference
from foretell.text.globs import has_wildcard
from foretell.text.paths import join
from foretell.text.wording import join_names

PLAIN_KEY = re.compile(r"[\w-]++(?>\.[\w-]++){0,30}+")

EntryProblems = dict[tuple[str, ...], str]
"""Maps the identity of each mistake, which is the same in all revisions, to its message."""


class _OptionLayers(NamedTuple):
    """The four levels of `discovery.apps` that can set options. Later ones take precedence."""

    defaults: AppOptionsModel
    entry: AppPathModel
    release: AppReleaseModel
    environment: AppEnvironmentModel


class AppList:
    """The entries of one inventory, matched against the files of all revisions.

    Args:
        other_values: The values files of each chart, besides `values.yaml`. The entry of such a
            chart must set `valuesFiles`, unless releases use all of them.

    Attributes:
        targets: The targets of the valid entries, in each revision that has their path.
        errors: The mistake of each invalid entry or release, by its path and its key in `releases`.
    """

    def __init__(
        self,
        model: AppListModel,
        layout: RepositoryLayout,
        other_values: Mapping[str, list[str]],
    ) -> None:
        self._defaults: AppOptionsModel = model
        self._layout = layout

        entries = model.paths or {}
        self._paths_by_key = {key: self._expand(key) for key in entries}
        entries_by_path: dict[str, AppPathModel] = {}
        # Globs come first, so that an exact path overrides them wherever it's listed.
        for key in sorted(entries, key=lambda key: not has_wildcard(key)):
            entries_by_path |= dict.fromkeys(self._paths_by_key[key], entries[key])

        used = set(self._list_files_of_releases(entries_by_path))
        self.targets: list[DiscoveredTarget] = []
        self.errors: dict[tuple[str, str], str] = {}
        for path, entry in sorted(entries_by_path.items()):
            unused = [file for file in other_values.get(path, ()) if file not in used]
            self._add_entry(path, entry, unused)

    @property
    def paths(self) -> set[str]:
        """The paths and URLs that have a target."""
        return {target.path for target in self.targets}

    def find_problems(self, revision: RevisionIndex) -> EntryProblems:
        """Return the entries that are invalid, or that name something which a revision lacks."""
        tree = self._layout.files.revisions[revision]
        targets = [target for target in self.targets if target.revision == revision]
        problems: EntryProblems = {
            ("invalid", path, release): f"{_name_entry(path, release)} {error}"
            for (path, release), error in self.errors.items()
        }

        matched = {path for path, _ in self.errors} | {target.path for target in targets}
        for key, paths in self._paths_by_key.items():
            if matched.isdisjoint(paths):
                problems["unmatched", key] = _describe_unmatched(key, tree)

        for target in targets:
            subject = _name_entry(target.path, target.release)
            for file in set(target.input_files) - tree.files:
                problems["missing", target.path, target.release, file] = (
                    f"{subject} has the values file `{file}`, which doesn't "
                    "exist: correct or remove it. A path starts in the directory of the chart or "
                    "helmfile, or with `/` at the top of the repository"
                    f"{_name_closest_path(file, tree)}"
                )
        return problems | _find_duplicate_releases(targets)

    def _expand(self, key: str) -> list[str]:
        """Return the paths of an entry. A helmfile's directory stands for that helmfile."""
        if is_chart_url(key):
            return [key]

        layout = self._layout
        paths = []
        for path in sorted(layout.files.expand([join(key.strip("/"))])):
            helmfiles = [] if layout.is_package(path) else self._find_helmfiles(path).roots
            if helmfiles:
                paths += helmfiles
            elif not has_wildcard(key) or self._has_objects(path):
                paths.append(path)
        return paths

    def _has_objects(self, path: str) -> bool:
        layout = self._layout
        if layout.is_package(path) or path in self._loose_deployers:
            return True
        sources = {*layout.manifests, *layout.programs}
        return not sources.isdisjoint(layout.files.list_files(path))

    @cached_property
    def _loose_deployers(self) -> set[str]:
        """Files such as an Application's, beside a kustomization that doesn't include them."""
        layout = self._layout
        return {
            path
            for path in layout.gitops_objects
            if posixpath.dirname(path) in layout.kustomizations
            and path not in layout.list_parts(posixpath.dirname(path))
            and path not in layout.data_files
        }

    def _find_helmfiles(self, path: str) -> Helmfiles:
        """Return the helmfiles at or directly in a path, even in a directory such as `examples`."""
        files = self._layout.files
        parents = (path, join(path, "helmfile.d"))
        candidates = [path, *(child for parent in parents for child in files.list_children(parent))]
        yaml_files = (file for file in candidates if file.endswith((".yaml", ".yml", ".gotmpl")))
        return Helmfiles(
            files, [file for file in yaml_files if is_helmfile(file, files.read(file))]
        )

    def _list_files_of_releases(self, entries: Mapping[str, AppPathModel]) -> Iterator[str]:
        for path, entry in entries.items():
            for key in entry.releases or ():
                with suppress(InvalidRequest):  # `_add_entry` records it
                    for target in self._build_targets(path, entry, key, other_values=()):
                        yield from target.input_files

    def _add_entry(self, path: str, entry: AppPathModel, other_values: Sequence[str]) -> None:
        """Add an entry's targets and errors. A wrong release doesn't affect the other releases."""
        if error := self._find_unusable_releases(path, entry):
            self.errors[path, ""] = error
            return

        for key in entry.releases or [""]:
            try:
                targets = list(self._build_targets(path, entry, key, other_values))
                self.targets += self._choose_chart_tool(targets)
            except InvalidRequest as invalid:
                self.errors[path, key] = invalid.message

    def _find_unusable_releases(self, path: str, entry: AppPathModel) -> str | None:
        if entry.releases is None:
            return None
        if not entry.releases:
            return "has no release in `releases`: add one, such as `web: {}`, or remove the key"
        if entry.name:
            return "has both `name` and `releases`, whose keys are the names: remove `name`"

        sources = [] if is_chart_url(path) else build_path_targets(self._layout, path)
        if not all(source.is_chart for source in sources):
            return "isn't a chart, and only a chart takes `releases`: remove them"
        return None

    def _build_targets(
        self, path: str, entry: AppPathModel, key: str, other_values: Sequence[str]
    ) -> Iterator[DiscoveredTarget]:
        """Yield a target for each environment and revision. Raises InvalidRequest.

        Args:
            key: A key of the entry's `releases`, or "" if it has none.
        """
        release = entry.releases[key] if entry.releases else AppReleaseModel()
        if key and key != make_slug(key):
            raise InvalidRequest(f"has an invalid name: expected one like `{make_slug(key)}`")
        environments = release.environments or entry.environments
        if not environments:
            raise InvalidRequest("has no `environments`: set them for the release or for its entry")

        for environment in environments:
            layers = _OptionLayers(self._defaults, entry, release, environment)
            for source in self._identify_source(path, environment):
                yield self._apply_options(replace(source, release=key), layers, other_values)

    def _choose_chart_tool(self, targets: list[DiscoveredTarget]) -> list[DiscoveredTarget]:
        """Plan a chart as an app of apps if it may render a Flux or Argo CD object."""
        if not targets or targets[0].tool is not Tool.HELM:
            return targets

        files = self._layout.files
        in_chart = list(files.list_files(targets[0].path))
        templates = [file for file in in_chart if "/templates/" in f"/{file}"]
        values = {file for file in in_chart if posixpath.basename(file) == "values.yaml"}
        values.update(file for target in targets for file in target.input_files)

        # The templates of a downloaded dependency can't be searched, but its values can.
        definition = self._layout.charts[targets[0].path]
        in_dependency = any(passes_deployer_source(files.read(file), definition) for file in values)
        in_own_files = any(may_render_deployer(files.read(file)) for file in {*templates, *values})
        if in_dependency or in_own_files or has_packed_deployer(files, targets[0].path):
            return [replace(target, tool=Tool.APP_OF_APPS) for target in targets]
        return targets

    def _identify_source(
        self, path: str, environment: AppEnvironmentModel
    ) -> list[DiscoveredTarget]:
        """Return a target without options for each revision that has the path."""
        if is_chart_url(path):
            name = make_slug(posixpath.basename(path.rstrip("/")))
            return [
                replace(
                    make_target(revision, Tool.REMOTE_CHART, path, PathNames(name)),
                    release_name=name,
                )
                for revision in range(len(self._layout.files.revisions))
            ]

        helmfiles = self._find_helmfiles(path)
        if path in helmfiles.roots:
            return _build_helmfile(helmfiles, path, environment)
        return build_path_targets(self._layout, path)

    def _apply_options(
        self, source: DiscoveredTarget, layers: _OptionLayers, other_values: Sequence[str]
    ) -> DiscoveredTarget:
        declared_name = source.release or layers.entry.name
        label = layers.environment.name
        environment, _, cluster = label.partition("/")
        # `default` stands for "no environment", except in helmfile, where it's a real one.
        if environment == UNNAMED_ENVIRONMENT and source.tool is not Tool.HELMFILE:
            environment = ""
        names = PathNames(declared_name or source.deployment, environment, cluster)

        _reject_unusable_options(source, layers)
        if source.tool is Tool.HELMFILE:  # the values for all paths are meant for charts
            layers = layers._replace(defaults=_omit_values(layers.defaults))
        options = _render_options(source.path, names, layers)
        target = replace(
            source,
            deployment=names.deployment,
            environment=environment,
            resource=cluster,
            namespace=options.namespace,
            prune=options.prune,
            is_listed=True,
            cluster=None if label == UNNAMED_ENVIRONMENT else label,
            has_declared_name=bool(declared_name),
        )
        if source.tool is Tool.HELMFILE:
            return _add_helmfile_inputs(target, options)
        if not source.is_chart:
            return target

        is_remote = source.tool is Tool.REMOTE_CHART
        directory = "" if is_remote else source.path
        set_files = {key: _locate(directory, file) for key, file in options.set_files.items()}
        other_values = [file for file in other_values if file not in set_files.values()]
        if options.values_files is None and other_values:
            raise InvalidRequest(
                f"must set `valuesFiles`, because the chart also has {join_names(other_values)}. "
                "If you deploy it with none of them, write `valuesFiles: []`"
            )
        if is_remote and not options.version:
            raise InvalidRequest("must set `version`, because its chart is downloaded")

        return replace(
            target,
            release_name=options.release_name or make_slug(declared_name or source.release_name),
            files=tuple(_locate(directory, file) for file in options.values_files or ()),
            set_files=set_files,
            values=merge_values(_make_placeholders(options.placeholders), options.values),
            chart_version=options.version if is_remote else "",
        )


def _add_helmfile_inputs(target: DiscoveredTarget, options: AppOptionsModel) -> DiscoveredTarget:
    from foretell.kubernetes.helmfile.stated_inputs import check_variables  # only for a helmfile

    variables = options.environment_variables
    if read_secret_reference(variables or {}):
        raise InvalidRequest("has a secret reference in `environmentVariables`: remove it")
    try:
        check_variables(variables or {})
    except ValueError as error:
        raise InvalidRequest(f"has invalid `environmentVariables`: {error}") from None

    directory = posixpath.dirname(target.path)  # also for `helmfile.d`
    return replace(
        target,
        files=tuple(_locate(directory, file) for file in options.values_files or ()),
        values=merge_values(_make_placeholders(options.placeholders), options.values),
        variables=variables,
    )


def _omit_values(options: AppOptionsModel) -> AppOptionsModel:
    kept = options.model_fields_set & {"namespace", "environment_variables"}
    return AppOptionsModel.model_validate(options.model_dump(include=kept, by_alias=True))


def _locate(directory: str, file: str) -> str:
    """Return the repository path of a file in an entry, where `/` starts at the top."""
    return join(directory, file).lstrip("/")


def _name_entry(path: str, release: str) -> str:
    entry = f"the entry `{path or '.'}`"
    return f"the release `{release}` of {entry}" if release else entry


def _find_duplicate_releases(targets: Sequence[DiscoveredTarget]) -> EntryProblems:
    """Return a problem for each two targets that would be the same Helm release."""
    owners = defaultdict[tuple[str, str, str], list[tuple[str, str]]](list)
    for target in targets:
        if target.is_chart and target.cluster is not None:
            identity = target.cluster, target.namespace, target.release_name
            owners[identity].append((target.path, target.release))

    problems: EntryProblems = {}
    for (cluster, namespace, name), members in owners.items():
        for (path, key), (other_path, other_key) in combinations(sorted(members), 2):
            if key or other_key:
                problems["duplicate", path, key, other_path, other_key, cluster] = (
                    f"{_name_entry(path, key)} and {_name_entry(other_path, other_key)} both "
                    f"install `{name}` in the namespace `{namespace}` on `{cluster}`: give one of "
                    "them another `releaseName` or `namespace`"
                )
    return problems


def _make_placeholders(keys: list[str]) -> dict[str, Any]:
    """Return values with a placeholder for each key, such as `image.tag`."""
    values: dict[str, Any] = {}
    for key in keys:
        path = key.split(".")
        if not PLAIN_KEY.fullmatch(key):
            raise InvalidRequest(
                "has an invalid key in `placeholders`: expected one like `image.tag`"
            )
        if is_named_like_switch(path):
            raise InvalidRequest(
                f"has the switch `{key}` in `placeholders`: set it to true or false in `values`"
            )
        values = merge_values(values, nest_value(path, format_placeholder(path)))

    if reference := next(find_secret_references(values), None):
        parent, secret = reference
        key = f"{parent}.{secret.kind}".lstrip(".")
        raise InvalidRequest(
            f"has `{key}` in `placeholders`, which would be read as a secret reference:"
            " set it in a values file"
        )
    return values


def _build_helmfile(
    helmfiles: Helmfiles, path: str, environment: AppEnvironmentModel
) -> list[DiscoveredTarget]:
    """Return the targets of a helmfile. `prod/eu` selects its environment `prod-eu` or `prod`."""
    names = read_helmfile_names(path)
    by_revision = helmfiles.list_environments(path)
    defined = {name for environments in by_revision.values() for name in environments}

    name = environment.name.partition("/")[0]
    candidates = [environment.name.replace("/", "-"), name]
    # A helmfile without environments is deployed as it is, and so is `prod/helmfile.yaml` on prod.
    if defined == {DEFAULT_ENVIRONMENT} or names.environment == name:
        candidates.append(DEFAULT_ENVIRONMENT)
    chosen = next(filter(defined.__contains__, candidates), name)

    return [
        replace(make_target(revision, Tool.HELMFILE, path, names), helmfile_environment=chosen)
        for revision, environments in by_revision.items()
        if chosen in environments or chosen not in defined  # a template can define it
    ]


def _reject_unusable_options(source: DiscoveredTarget, layers: _OptionLayers) -> None:
    # The defaults may be meant for other paths.
    for layer in (layers.entry, layers.release, layers.environment):
        has_values = layer.values or layer.values_files or layer.placeholders
        if has_values and not (source.is_chart or source.tool is Tool.HELMFILE):
            raise InvalidRequest(
                "has no Chart.yaml, and only a chart or a helmfile takes values: remove them"
            )
        if layer.set_files and not source.is_chart:
            raise InvalidRequest("has no Chart.yaml, so it takes no `setFiles`: remove them")
        if layer.environment_variables is not None and source.tool is not Tool.HELMFILE:
            raise InvalidRequest(
                "isn't a helmfile, so it takes no `environmentVariables`: remove them"
            )
        if layer.prune is not None and source.tool is Tool.HELMFILE:
            raise InvalidRequest("is a helmfile, which always prunes a release: remove `prune`")
        if layer.version and source.tool is not Tool.REMOTE_CHART:
            raise InvalidRequest("isn't the URL of a chart, so it takes no `version`: remove that")


def _render_options(path: str, names: PathNames, layers: _OptionLayers) -> AppOptionsModel:
    """Merge the layers, and fill in templates such as `values-{{ environment.name }}.yaml`."""
    keys = set(AppOptionsModel.model_fields)
    templates: dict[str, object] = {}
    for layer in layers:
        explicit_options = layer.model_dump(include=keys, by_alias=True, exclude_unset=True)
        templates = merge_values(templates, explicit_options)

    try:
        rendered = render_in_process(templates, make_template_variables(path, names))
        options = AppOptionsModel.model_validate(rendered)
    except (InvalidRequest, ValidationError) as error:
        raise InvalidRequest(f"has an invalid template: {error}") from error

    if any(find_secret_references(options.values)):
        raise InvalidRequest(
            "has a map with only `env` or `file`, which would refer to a secret: put that value "
            "into one of the `valuesFiles`"
        )
    _check_set_files(options.set_files)
    return options


def _check_set_files(set_files: Mapping[str, str]) -> None:
    if reference := read_secret_reference(set_files):
        raise InvalidRequest(
            f"has only the key `{reference.kind}` in `setFiles`, which would refer to a secret: "
            f"write it as `\\{reference.kind}`, which is the same key for helm"
        )
    for key in set_files:
        if not is_single_key(key):
            raise InvalidRequest(
                "has an invalid key in `setFiles`: expected one like `config.routes`"
            )


def _describe_unmatched(key: str, tree: RevisionTree) -> str:
    if join(key.strip("/")) in tree.paths:
        return f"the entry `{key}` has no chart, kustomization or manifest: correct or remove it"
    return f"the entry `{key}` matches nothing: correct or remove it{_name_closest_path(key, tree)}"


def _name_closest_path(missing: str, tree: RevisionTree) -> str:
    """Return a sentence to append to a message, or "" if the revision is empty."""
    closest = find_closest(missing, sorted(filter(None, tree.paths)))
    return f". The closest path is `{closest}`" if closest else ""
