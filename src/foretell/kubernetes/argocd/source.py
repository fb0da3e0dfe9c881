"""Decide which tool renders a source of an Application, and with which options.

That depends on the files of the source: see "Tool Detection" and "Parameter Overrides" in Argo CD's
docs.
"""

import posixpath
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase

from foretell.errors import AgentRejected, ForetellError, NotRenderable
from foretell.kubernetes.argocd.allow_lists import SOURCE, describe_undeclared
from foretell.kubernetes.argocd.directory import read_directory
from foretell.kubernetes.argocd.environment import UNKNOWN_REVISION, BuildEnvironment
from foretell.kubernetes.argocd.helm_options import HelmOptions, locate_file
from foretell.kubernetes.argocd.kustomize_options import read_kustomize_source
from foretell.kubernetes.argocd.overrides import apply_overrides
from foretell.kubernetes.argocd.steps import StepContext
from foretell.kubernetes.diff.chart_updates import KUBE_VERSION_SUGGESTION
from foretell.kubernetes.helm.archives import read_chart_files
from foretell.kubernetes.jsonnet.source import JsonnetSource
from foretell.kubernetes.sources.directories import RepositoryReader, is_chart
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import YamlDocument
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import ArgoSource, GitPath, RemoteChart, SourceSpec
from foretell.model.diagnostic import make_suggestion
from foretell.reasons import Reason
from foretell.text.nested import find_strings, get_field, get_maps

TOOLS = ("kustomize", "helm", "directory", "plugin")
_UNKNOWN_REVISION_PROBLEM = RenderProblem(
    "it uses $ARGOCD_APP_REVISION, which is known only after the merge. The diff has "
    f"`{UNKNOWN_REVISION}` in its place",
    Reason.CLUSTER_DATA,
    lacks_objects=False,
)


@dataclass(frozen=True, slots=True)
class ResolvedSource:
    """What a source consists of: `parts` to render, and plain `documents`.

    `uses_planned_commit` means that its options have the id of the commit being planned.
    """

    parts: tuple[SourceSpec, ...]
    documents: tuple[YamlDocument, ...] = ()
    problems: tuple[RenderProblem, ...] = ()
    uses_planned_commit: bool = False


def resolve_source(context: StepContext, source: ArgoSource) -> ResolvedSource:
    """Return what to render. Raises NotRenderable for a plug-in, and AgentRejected for an error."""
    resolver = _SourceResolver(context, source)
    resolved = resolver.resolve()
    uses_planned_commit = resolver.environment.uses_unknown_revision
    problems = (*resolver.problems, *([_UNKNOWN_REVISION_PROBLEM] if uses_planned_commit else ()))
    return replace(resolved, problems=problems, uses_planned_commit=uses_planned_commit)


def find_parts(context: StepContext, source: ArgoSource) -> ResolvedSource:
    """Like `resolve_source`, but without the documents."""
    return replace(resolve_source(context, source), documents=())


def list_named_paths(source: ArgoSource) -> list[GitPath]:
    """Return the paths in git that a source names, without reading it. Accepts any options."""
    return [*_list_directories(source), *_list_helm_files(source)]


def _list_directories(source: ArgoSource) -> Iterator[GitPath]:
    options, location = source.options, source.location
    if isinstance(location, GitPath):
        yield location
        for name in find_strings(get_field(options, "kustomize", "components")):
            yield replace(location, path=f"{location.path}/{name}")
        for name in find_strings(get_field(options, "directory", "jsonnet", "libs")):
            yield replace(location, path=name.lstrip("/"))


def _list_helm_files(source: ArgoSource) -> Iterator[GitPath]:
    options, environment = source.options, BuildEnvironment.for_source(source, "*")
    parameters = [entry.get("path") for entry in get_maps(options, "helm", "fileParameters")]
    for name in find_strings([get_field(options, "helm", "valueFiles"), parameters]):
        with suppress(ForetellError):
            if isinstance(file := locate_file(source, name, environment), GitPath):
                yield file


class _SourceResolver:
    def __init__(self, context: StepContext, source: ArgoSource) -> None:
        self._context, self._source = context, source
        self._packed_files: Mapping[str, bytes] = {}
        self._reader: RepositoryReader | None = None
        self.problems: list[RenderProblem] = []
        location = source.location
        if isinstance(location, RemoteChart):
            self._packed_files = read_chart_files(context.ask(location))
            revision = location.version
        else:
            self._reader = context.open_repository(location)
            self._reader.problems = self.problems
            # Another checkout is named after its commit.
            revision = UNKNOWN_REVISION if self._reader.reads else self._reader.root.name
        self.environment = BuildEnvironment.for_source(source, revision)

    def resolve(self) -> ResolvedSource:
        location, reader = self._source.location, self._reader
        if isinstance(location, GitPath) and reader:
            if not reader.resolve(reader.root, location.path).is_dir():
                raise AgentRejected(f"{location.path}: app path is not a directory")
            location = replace(location, path=posixpath.normpath(location.path))
        tool, options = self._choose_tool(self._apply_overrides())
        if tool != "plugin":
            return self._resolve_tool(location, tool, options)
        resolved = self._resolve_tool(location, *self._find_equivalent(options))
        self._check_plugin_inputs(options)
        return resolved

    def _resolve_tool(
        self, location: GitPath | RemoteChart, tool: str, options: Fields
    ) -> ResolvedSource:
        reader, environment = self._reader, self.environment
        if tool == "helm":
            helm = HelmOptions(
                self._context, self._source, options, environment, self._packed_files
            )
            return ResolvedSource((helm.read_release(location),))
        if isinstance(location, RemoteChart) or reader is None:
            raise NotRenderable(f"{options.prefix.rstrip('.')} isn't supported for a packed chart")
        if tool == "jsonnet":  # only as the equivalent of a plug-in
            path = posixpath.join(location.path, environment.substitute(options.get_str("path")))
            return ResolvedSource(
                (JsonnetSource(replace(location, path=path), is_standalone=True),)
            )
        if tool == "kustomize":
            return ResolvedSource((read_kustomize_source(reader, location, options, environment),))
        documents, programs = read_directory(reader, location, options, environment)
        return ResolvedSource(tuple(programs), tuple(documents))

    def _apply_overrides(self) -> Fields:
        """Return the options after the overrides in `.argocd-source*.yaml`."""
        source = self._source
        # Outside of Argo CD's own namespace, an Application is called NAMESPACE_NAME.
        suffixes = (
            "",
            f"-{source.application}",
            f"-{source.application_namespace}_{source.application}",
        )
        options = source.options
        for name in (f".argocd-source{suffix}.yaml" for suffix in suffixes):
            if content := self._read_optional(name):
                patch = Fields.parse(content, name)
                named_fields = replace(patch, value=apply_overrides({}, patch.value))
                self.problems += describe_undeclared(SOURCE.check(named_fields))
                options = apply_overrides(options, patch.value)
        return Fields(options, source.prefix)

    def _read_optional(self, name: str) -> bytes | None:
        location, reader = self._source.location, self._reader
        if isinstance(location, GitPath) and reader:
            path = reader.find(posixpath.join(location.path, name))
            return reader.read(path) if path.is_file() else None
        return self._packed_files.get(name)

    def _choose_tool(self, options: Fields) -> tuple[str, Fields]:
        tools = [tool for tool in TOOLS if tool in options] or [self._detect_tool()]
        if len(tools) > 1:
            raise AgentRejected(
                f"multiple application sources defined: {', '.join(tools)}. Keep one of them in "
                f"{options.prefix.rstrip('.')} and .argocd-source*.yaml"
            )
        return tools[0], options.get_map(tools[0])

    def _detect_tool(self) -> str:
        location, reader = self._source.location, self._reader
        if isinstance(location, RemoteChart) or reader is None:
            return "helm"
        directory = reader.find(location.path)
        if reader.find_kustomization(directory):
            return "kustomize"
        return "helm" if is_chart(directory) else "directory"

    def _find_equivalent(self, plugin: Fields) -> tuple[str, Fields]:
        """Return the tool that the config names for a plug-in, and add the plug-in's variables."""
        name, plugins = plugin.get_str("name"), self._source.plugins
        patterns = [name] if name in plugins else [key for key in plugins if fnmatchcase(name, key)]
        if not patterns:
            raise NotRenderable(
                f"only Argo CD can run its plug-in {name}".rstrip()
                + ". If that works like kustomize or helm, say so under `plugins` in the inventory",
                Reason.PLUGIN,
                suggestion=make_suggestion(plugins={name or "*": {}}),
            )
        values = self.environment.values
        values |= self._source.plugin_variables
        for entry in plugin.get_maps("env"):
            value = self.environment.substitute(entry.get_str("value"))
            values[f"ARGOCD_ENV_{entry.get_str('name')}"] = value
        equivalent = Fields(plugins[patterns[0]], f"plugins.{patterns[0]}.")
        if "jsonnet" in equivalent:
            return "jsonnet", equivalent.get_map("jsonnet")
        return self._choose_tool(equivalent)

    def _check_plugin_inputs(self, plugin: Fields) -> None:
        """Add a render problem for each input of the plug-in that its equivalent doesn't get."""
        used = self.environment.used
        names = (entry.get_str("name") for entry in plugin.get_maps("env"))
        ignored = [f"env {name}" for name in names if f"ARGOCD_ENV_{name}" not in used]
        for name in (*ignored, *plugin.pick("parameters")):
            reason = f"its plug-in gets {plugin.prefix}{name}, which the entry in `plugins` ignores"
            self.problems.append(RenderProblem(reason, Reason.PLUGIN, lacks_objects=False))
        if "KUBE_VERSION" in used and not self.environment.values.get("KUBE_VERSION"):
            raise NotRenderable(
                "it uses $KUBE_VERSION. Set `kubeVersion` in the agent's config",
                Reason.MISSING_SETTING,
                suggestion=KUBE_VERSION_SUGGESTION,
            )
