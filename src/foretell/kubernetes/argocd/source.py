"""Decide which tool renders a source of an Application, and with which options.

The Application alone doesn't determine that. For `path: apps/web`:

1. The files `apps/web/.argocd-source*.yaml` override the Application's options.
2. If the options have `helm`, `kustomize`, `directory` or `plugin`, that is the tool.
3. Otherwise, it's Kustomize for a kustomization, Helm for a chart, or else plain manifests.

Mirrors `GetAppSourceType` in reposerver/repository/repository.go (Argo CD 3.5.13), without its
automatic discovery of plug-ins. This module runs in the sandbox: see `steps.py`.
"""

import posixpath
from dataclasses import dataclass, replace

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
from foretell.kubernetes.argocd.source_files import (
    ArgoSourceFiles,
    ChartSourceFiles,
    GitSourceFiles,
    open_files,
)
from foretell.kubernetes.argocd.steps import StepContext
from foretell.kubernetes.jsonnet.source import JsonnetSource
from foretell.kubernetes.sources.directories import is_chart
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import YamlDocument
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import ArgoSource, SourceSpec
from foretell.reasons import Reason

TOOLS = ("kustomize", "helm", "directory", "plugin")
"""The fields of a source that select a tool."""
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
    files = open_files(context, source.location)
    options, problems = _apply_override_files(source, files)
    environment = BuildEnvironment.for_source(source, files.revision)
    resolver = _ToolResolver(context, source, files, environment)

    tool = _choose_tool(options, files)
    if tool == "plugin":
        resolved = resolver.resolve_plugin(options.get_map(tool))
    else:
        resolved = resolver.resolve_tool(tool, options.get_map(tool))

    if isinstance(files, GitSourceFiles):
        problems += files.reader.problems  # collected while the resolver read files
    problems += resolved.problems
    uses_planned_commit = environment.uses_unknown_revision
    if uses_planned_commit:
        problems.append(_UNKNOWN_REVISION_PROBLEM)
    return replace(resolved, problems=tuple(problems), uses_planned_commit=uses_planned_commit)


def resolve_without_documents(context: StepContext, source: ArgoSource) -> ResolvedSource:
    """Like `resolve_source`, but don't send the plain manifests back from the sandbox."""
    return replace(resolve_source(context, source), documents=())


def _apply_override_files(
    source: ArgoSource, files: ArgoSourceFiles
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


def _choose_tool(options: Fields, files: ArgoSourceFiles) -> str:
    declared = [tool for tool in TOOLS if tool in options]
    if len(declared) > 1:
        raise AgentRejected(
            f"multiple application sources defined: {', '.join(declared)}. Keep one of them in "
            f"{options.prefix.rstrip('.')} and .argocd-source*.yaml"
        )
    if declared:
        return declared[0]

    if isinstance(files, ChartSourceFiles):
        return "helm"
    directory = files.reader.find(files.location.path)
    if files.reader.find_kustomization(directory):
        return "kustomize"
    return "helm" if is_chart(directory) else "directory"


@dataclass(frozen=True, slots=True)
class _ToolResolver:
    context: StepContext
    source: ArgoSource
    files: ArgoSourceFiles
    environment: BuildEnvironment

    def resolve_plugin(self, plugin: Fields) -> ResolvedSource:
        """Use the built-in tool that the user has configured as the plug-in's equivalent."""
        equivalent = find_equivalent(self.source, plugin)
        add_plugin_variables(self.environment, self.source, plugin)

        tool = "jsonnet" if "jsonnet" in equivalent else _choose_tool(equivalent, self.files)
        resolved = self.resolve_tool(tool, equivalent.get_map(tool))
        # The environment has now recorded which variables the tool's options use.
        problems = check_plugin_inputs(plugin, self.environment)
        return replace(resolved, problems=(*resolved.problems, *problems))

    def resolve_tool(self, tool: str, options: Fields) -> ResolvedSource:
        files = self.files
        if isinstance(files, ChartSourceFiles):
            if tool != "helm":
                field = options.prefix.rstrip(".")
                raise NotRenderable(f"{field} isn't supported for a packed chart")
            helm = HelmOptions(
                self.context, self.source, options, self.environment, packed_files=files.contents
            )
            return ResolvedSource((helm.read_release(files.location),))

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
