"""Decide which tool renders a source of an Application, and with which options.

The Application alone doesn't determine that. For `path: apps/web`:

1. The files `apps/web/.argocd-source*.yaml` override the Application's options.
2. If the options have `helm`, `kustomize`, `directory` or `plugin`, that is the tool.
3. Otherwise, it's Kustomize for a kustomization, Helm for a chart, or else plain manifests.

Mirrors `GetAppSourceType` in reposerver/repository/repository.go (Argo CD 3.5.13), without its
automatic discovery of plug-ins. This module runs in the sandbox: see `steps.py`.
"""

import posixpath
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Literal

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.argocd.allow_lists import SOURCE, describe_undeclared
from foretell.kubernetes.argocd.directory import read_directory
from foretell.kubernetes.argocd.environment import UNKNOWN_REVISION, BuildEnvironment
from foretell.kubernetes.argocd.helm_options import HelmOptions
from foretell.kubernetes.argocd.kustomize_options import read_kustomize_source
from foretell.kubernetes.argocd.overrides import apply_overrides
from foretell.kubernetes.argocd.plugins import (
    add_plugin_variables,
    check_plugin_inputs,
    find_equivalent,
)
from foretell.kubernetes.argocd.steps import StepContext
from foretell.kubernetes.helm.archives import read_chart_files
from foretell.kubernetes.jsonnet.source import JsonnetSource
from foretell.kubernetes.sources.directories import RepositoryReader, is_chart
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import YamlDocument
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import ArgoSource, GitPath, RemoteChart, SourceSpec
from foretell.reasons import Reason

_Tool = Literal["kustomize", "helm", "directory", "plugin", "jsonnet"]
TOOLS: tuple[_Tool, ...] = ("kustomize", "helm", "directory", "plugin")
_UNKNOWN_REVISION_PROBLEM = RenderProblem(
    "it uses $ARGOCD_APP_REVISION, which is known only after the merge. The diff has "
    f"`{UNKNOWN_REVISION}` in its place",
    Reason.CLUSTER_DATA,
    lacks_objects=False,
)


@dataclass(frozen=True, slots=True)
class ResolvedSource:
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

    if isinstance(files, _GitDirectory):
        problems += files.reader.problems  # collected while the resolver read files
    problems += resolved.problems
    uses_planned_commit = environment.uses_unknown_revision
    if uses_planned_commit:
        problems.append(_UNKNOWN_REVISION_PROBLEM)
    return replace(resolved, problems=tuple(problems), uses_planned_commit=uses_planned_commit)


def resolve_without_documents(context: StepContext, source: ArgoSource) -> ResolvedSource:
    """Like `resolve_source`, but don't send the plain manifests back from the sandbox."""
    return replace(resolve_source(context, source), documents=())


@dataclass(frozen=True, slots=True)
class _GitDirectory:
    location: GitPath
    reader: RepositoryReader

    @property
    def revision(self) -> str:
        # Only the planned checkout records reads. Any other checkout is named after its commit.
        return UNKNOWN_REVISION if self.reader.reads else self.reader.root.name

    def read_optional(self, name: str) -> bytes | None:
        path = self.reader.find(posixpath.join(self.location.path, name))
        return self.reader.read(path) if path.is_file() else None


@dataclass(frozen=True, slots=True)
class _PackedChart:
    location: RemoteChart
    contents: Mapping[str, bytes] = field(repr=False)

    @property
    def revision(self) -> str:
        return self.location.version

    def read_optional(self, name: str) -> bytes | None:
        return self.contents.get(name)


_SourceFiles = _GitDirectory | _PackedChart


def _open_files(context: StepContext, location: GitPath | RemoteChart) -> _SourceFiles:
    if isinstance(location, RemoteChart):
        return _PackedChart(location, read_chart_files(context.require(location)))

    reader = context.open_repository(location)
    if not reader.resolve(reader.root, location.path).is_dir():
        raise AgentRejected(f"{location.path}: app path is not a directory")
    return _GitDirectory(location, reader)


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


def _choose_tool(options: Fields, files: _SourceFiles) -> _Tool:
    declared = [tool for tool in TOOLS if tool in options]
    if len(declared) > 1:
        raise AgentRejected(
            f"multiple application sources defined: {', '.join(declared)}. Keep one of them in "
            f"{options.prefix.rstrip('.')} and .argocd-source*.yaml"
        )
    if declared:
        return declared[0]

    if isinstance(files, _PackedChart):
        return "helm"
    directory = files.reader.find(files.location.path)
    if files.reader.find_kustomization(directory):
        return "kustomize"
    return "helm" if is_chart(directory) else "directory"


@dataclass(frozen=True, slots=True)
class _ToolResolver:
    context: StepContext
    source: ArgoSource
    files: _SourceFiles
    environment: BuildEnvironment

    def resolve_plugin(self, plugin: Fields) -> ResolvedSource:
        """Use the built-in tool that the user has configured as the plug-in's equivalent."""
        equivalent = find_equivalent(self.source, plugin)
        add_plugin_variables(self.environment, self.source, plugin)

        tool: _Tool = "jsonnet" if "jsonnet" in equivalent else _choose_tool(equivalent, self.files)
        resolved = self.resolve_tool(tool, equivalent.get_map(tool))
        # The environment has now recorded which variables the tool's options use.
        return replace(resolved, problems=tuple(check_plugin_inputs(plugin, self.environment)))

    def resolve_tool(self, tool: _Tool, options: Fields) -> ResolvedSource:
        if isinstance(self.files, _GitDirectory):
            return self._resolve_in_git(self.files, tool, options)

        if tool != "helm":
            raise NotRenderable(f"{options.prefix.rstrip('.')} isn't supported for a packed chart")
        helm = HelmOptions(
            self.context, self.source, options, self.environment, packed_files=self.files.contents
        )
        return ResolvedSource((helm.read_release(self.files.location),))

    def _resolve_in_git(self, files: _GitDirectory, tool: _Tool, options: Fields) -> ResolvedSource:
        reader = files.reader
        location = replace(files.location, path=posixpath.normpath(files.location.path))
        match tool:
            case "helm":
                helm = HelmOptions(self.context, self.source, options, self.environment)
                return ResolvedSource((helm.read_release(location),))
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
