"""Decide which tool renders a source of an Application, and with which options.

The Application alone doesn't determine that. For `path: apps/web`:

1. The files `apps/web/.argocd-source*.yaml` override the Application's options.
2. If the options have `helm`, `kustomize`, `directory` or `plugin`, that is the tool.
3. Otherwise, it's Kustomize for a kustomization, Helm for a chart, or else plain manifests.

Mirrors `GetAppSourceType` in reposerver/repository/repository.go (Argo CD 3.5.13), without its
automatic discovery of plug-ins. This module runs in the sandbox: see `sources/steps.py`.
"""

import posixpath
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.argocd.allow_lists import SOURCE, describe_undeclared
from foretell.kubernetes.argocd.directory import read_directory
from foretell.kubernetes.argocd.environment import UNKNOWN_REVISION, BuildEnvironment
from foretell.kubernetes.argocd.helm_options import HelmOptions
from foretell.kubernetes.argocd.kustomize_options import read_kustomize_source
from foretell.kubernetes.argocd.plugins import (
    add_plugin_variables,
    check_plugin_inputs,
    expand_helm_options,
    find_equivalent,
)
from foretell.kubernetes.helm.files.archives import read_chart_files
from foretell.kubernetes.jsonnet.source import JsonnetSource
from foretell.kubernetes.sources.allow_lists import AllowList
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.files.directories import (
    KUSTOMIZATION_FILES,
    RepositoryReader,
    is_chart,
)
from foretell.kubernetes.sources.objects import YamlDocument
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import ArgoSource, GitPath, RemoteChart, SourceSpec
from foretell.kubernetes.sources.steps import StepContext
from foretell.model.inputs.config_merge import merge_config
from foretell.prose import compose
from foretell.reasons import Reason

TOOLS = ("kustomize", "helm", "directory", "plugin")
"""The fields of a source that select a tool."""
_UNKNOWN_REVISION_PROBLEM = RenderProblem(
    compose(
        t"the Application uses $ARGOCD_APP_REVISION, which is known only after the merge. The diff "
        t"has `{UNKNOWN_REVISION}` in its place"
    ),
    Reason.CLUSTER_DATA,
    lacks_objects=False,
)

_FREE_FORM = AllowList()


class ResolvedSource(Frozen):
    """A source of an Application, translated for the renderers of the individual tools.

    Attributes:
        tool_sources: One Helm release, one kustomization, or any number of Jsonnet files.
        documents: Plain manifests, which need no rendering.
        problems: Reasons why the render will be incomplete.
        uses_planned_commit: An option uses `$ARGOCD_APP_REVISION`, unknown until the merge.
    """

    tool_sources: tuple[SourceSpec, ...]
    documents: tuple[YamlDocument, ...] = ()
    problems: tuple[RenderProblem, ...] = ()
    uses_planned_commit: bool = False


class _GitSourceFiles(Frozen):
    """A directory in a git checkout."""

    location: GitPath
    reader: RepositoryReader

    @property
    def revision(self) -> str:
        """Return the value of `$ARGOCD_APP_REVISION`."""
        # Only the planned checkout records reads. Any other checkout is named after its commit.
        return UNKNOWN_REVISION if self.reader.reads else self.reader.root.name

    def read_optional(self, name: str) -> bytes | None:
        """Return the content of a file, or None if it doesn't exist."""
        path = self.reader.find(posixpath.join(self.location.path, name))
        return self.reader.read(path) if path.is_file() else None


class _ChartSourceFiles(Frozen):
    """The archive of a chart from a chart repository or registry."""

    location: RemoteChart
    contents: NoRepr[Mapping[str, bytes]]

    @property
    def revision(self) -> str:
        """Return the value of `$ARGOCD_APP_REVISION`."""
        return self.location.version

    def read_optional(self, name: str) -> bytes | None:
        """Return the content of a file, or None if it doesn't exist."""
        return self.contents.get(name)


_SourceFiles = _GitSourceFiles | _ChartSourceFiles


def resolve_source(context: StepContext, source: ArgoSource) -> ResolvedSource:
    """Choose the source's tool, and translate its options.

    Raises:
        AgentRejected: Argo CD would reject the source too.
        NotRenderable: Only Argo CD can render it, for example with a plug-in.
    """
    files = _open_files(context, source.location)
    options, problems = _apply_override_files(source, files)
    environment = BuildEnvironment.for_source(source, files.revision)
    resolver = _ToolResolver(context, source, files, environment)

    tool = _choose_tool(options, files)
    if tool == "plugin":
        resolved = resolver.resolve_plugin(options.get_map(tool))
    else:
        resolved = resolver.resolve_tool(tool, options.get_map(tool))

    if isinstance(files, _GitSourceFiles):
        problems += files.reader.problems  # collected while the resolver read files
    problems += resolved.problems
    uses_planned_commit = environment.uses_unknown_revision
    if uses_planned_commit:
        problems.append(_UNKNOWN_REVISION_PROBLEM)
    return replace(resolved, problems=tuple(problems), uses_planned_commit=uses_planned_commit)


def resolve_without_documents(context: StepContext, source: ArgoSource) -> ResolvedSource:
    """Like `resolve_source`, but don't send the plain manifests back from the sandbox."""
    return replace(resolve_source(context, source), documents=())


def _open_files(context: StepContext, location: GitPath | RemoteChart) -> _SourceFiles:
    """Open the directory or chart. Raises AgentRejected if the directory doesn't exist."""
    if isinstance(location, RemoteChart):
        return _ChartSourceFiles(location, read_chart_files(context.require(location)))

    reader = context.open_repository(location)
    if not reader.resolve(reader.root, location.path).is_dir():
        raise AgentRejected(f"{location.path}: app path is not a directory")
    return _GitSourceFiles(location, reader)


def _apply_override_files(
    source: ArgoSource, files: _SourceFiles
) -> tuple[Fields, list[RenderProblem]]:
    """Return the overridden options, and a problem for each unknown field in an override file."""
    names = (
        ".argocd-source.yaml",
        # Argo CD reads only one of these two: the first if the Application is in Argo CD's own
        # namespace, or else the second. That namespace is unknown here, so both apply.
        f".argocd-source-{source.application}.yaml",
        f".argocd-source-{source.application_namespace}_{source.application}.yaml",
    )

    options = source.options
    problems = []
    for name in names:
        if content := files.read_optional(name):
            patch = Fields.parse(content, name)
            # Argo CD accepts `Helm` for `helm`. Patching an empty map corrects the case.
            canonical_patch = replace(patch, value=apply_overrides({}, patch.value))
            problems += describe_undeclared(SOURCE.check(canonical_patch))
            options = apply_overrides(options, patch.value)
    return Fields(options, source.prefix), problems


def apply_overrides(options: Any, patch: Any, fields: AllowList = SOURCE) -> Any:
    """Return the patched options. `fields` provides the correct case of the names at this level.

    Argo CD's docs call an override file a merge patch. But Argo CD decodes the patched JSON into
    the Go struct that still holds the old options, which changes the rules:

    - Field names are case-insensitive.
    - Null doesn't remove a field.
    - A list element inherits the fields of the old element at the same index.

    Only `helm.valuesObject`, which is raw JSON, behaves like a real merge patch.

    Mirrors `mergeSourceParameters` in reposerver/repository/repository.go (Argo CD 3.5.13).

    >>> options = {"helm": {"parameters": [{"name": "tag", "value": "v1"}]}}
    >>> apply_overrides(options, {"Helm": {"parameters": [{"value": "v2"}]}})
    {'helm': {'parameters': [{'name': 'tag', 'value': 'v2'}]}}
    """
    if isinstance(patch, list):
        old_by_index = dict(enumerate(options)) if isinstance(options, list) else {}
        return [
            apply_overrides(old_by_index.get(index), new, fields) for index, new in enumerate(patch)
        ]
    if not isinstance(patch, Mapping):
        return patch

    merged = dict(options) if isinstance(options, Mapping) else {}
    canonical_names = {name.lower(): name for name in fields.names}
    for key, new in patch.items():
        name: str = canonical_names.get(key.lower()) or key
        if new is None:
            continue
        if name == "valuesObject":
            merged[name] = _apply_merge_patch(merged.get(name), new)
        else:
            nested_fields = fields.nested.get(name, _FREE_FORM)
            merged[name] = apply_overrides(merged.get(name), new, nested_fields)
    return merged


def _apply_merge_patch(value: Any, patch: Any) -> Any:
    """Apply a JSON merge patch (RFC 7386). Unlike `merge_config`, keep the nulls in `value`."""
    if not isinstance(patch, Mapping):
        return patch
    if not isinstance(value, Mapping):
        return merge_config(patch)  # the patch without its nulls

    merged = dict(value)
    for key, new in patch.items():
        if new is None:
            merged.pop(key, None)
        else:
            merged[key] = _apply_merge_patch(value.get(key), new)
    return merged


def _choose_tool(options: Fields, files: _SourceFiles) -> str:
    declared = [tool for tool in TOOLS if tool in options]
    if len(declared) > 1:
        raise AgentRejected(
            f"multiple application sources defined: {', '.join(declared)}. Keep one of them in "
            f"{options.prefix.rstrip('.')} and .argocd-source*.yaml"
        )
    if declared:
        return declared[0]

    if isinstance(files, _ChartSourceFiles):
        return "helm"
    return _detect_tool(files.reader.find(files.location.path))


def _detect_tool(directory: Path) -> str:
    """Mirrors `Discover` in util/app/discovery/discovery.go (Argo CD 3.6.7): the last file wins.

    So a manifest named `HelmChart.yaml` makes Argo CD run helm, which then fails.
    """
    for path in sorted(directory.iterdir(), reverse=True):
        is_marker = path.name in KUSTOMIZATION_FILES or path.name.endswith("Chart.yaml")
        if not is_marker or (path.is_dir() and not path.is_symlink()):
            continue
        if path.name in KUSTOMIZATION_FILES:
            return "kustomize"
        if not is_chart(directory):
            raise AgentRejected(
                f"Argo CD takes the directory for a chart, because the name of {path.name} ends in "
                "Chart.yaml. Rename the file, or set `directory` or `kustomize` in the source"
            )
        return "helm"
    return "directory"


class _ToolResolver(Frozen):
    context: StepContext
    source: ArgoSource
    files: _SourceFiles
    environment: BuildEnvironment

    def resolve_plugin(self, plugin: Fields) -> ResolvedSource:
        """Use the built-in tool that the user has configured as the plug-in's equivalent."""
        equivalent = find_equivalent(self.source, plugin)
        add_plugin_variables(self.environment, self.source, plugin)

        tool = "jsonnet" if "jsonnet" in equivalent else _choose_tool(equivalent, self.files)
        options = equivalent.get_map(tool)
        if tool == "helm":
            options = expand_helm_options(options, self.environment)
        resolved = self.resolve_tool(tool, options)
        # The environment has now recorded which variables the tool's options use.
        problems = check_plugin_inputs(plugin, self.environment, equivalent.get_strs("ignoredEnv"))
        return replace(resolved, problems=(*resolved.problems, *problems))

    def resolve_tool(self, tool: str, options: Fields) -> ResolvedSource:
        files = self.files
        if isinstance(files, _ChartSourceFiles):
            if tool != "helm":
                field = options.prefix.rstrip(".")
                raise NotRenderable(f"{field} isn't supported for a packed chart")
            return self._resolve_chart(files.location, options, packed_files=files.contents)

        reader = files.reader
        location = replace(files.location, path=posixpath.normpath(files.location.path))
        match tool:
            case "helm":
                return self._resolve_chart(location, options, packed_files={})
            case "kustomize":
                kustomization = read_kustomize_source(reader, location, options, self.environment)
                return ResolvedSource((kustomization,))
            case "jsonnet":  # only as the equivalent of a plug-in
                name = self.environment.substitute(options.get_str("path"))
                file = replace(location, path=posixpath.join(location.path, name))
                return ResolvedSource((JsonnetSource(file, is_standalone=True),))
            case _:  # "directory": plain manifests and Jsonnet files
                documents, jsonnet = read_directory(reader, location, options, self.environment)
                return ResolvedSource(tuple(jsonnet), tuple(documents))

    def _resolve_chart(
        self, chart: GitPath | RemoteChart, options: Fields, packed_files: Mapping[str, bytes]
    ) -> ResolvedSource:
        helm = HelmOptions(self.context, self.source, options, self.environment, packed_files)
        release = helm.read_release(chart)
        return ResolvedSource((release,), problems=(*helm.pointers, *helm.check_repeated_files()))
