"""Translate the `helm` options of a source (Argo CD's docs, "Helm")."""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.argocd.environment import BuildEnvironment
from foretell.kubernetes.argocd.patterns import WILDCARD, list_candidates, matches_path
from foretell.kubernetes.argocd.repository import is_pinned
from foretell.kubernetes.argocd.steps import StepContext
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.remotes import parse_source_url
from foretell.kubernetes.sources.set_values import escape_value
from foretell.kubernetes.sources.specs import (
    ArgoSource,
    Assignment,
    EncryptedValues,
    GitPath,
    Release,
    RemoteChart,
    RemoteFile,
)
from foretell.text.urls import HTTP_SCHEMES

_UNESCAPED_COMMA = re.compile(r"(?<!\\),")
_HELM_SECRETS = re.compile(r"\Asecrets(?:://|\+(?:gpg|age)-import(?:-kubernetes)?://[^?]*+\?)")
"""The schemes of the plug-in helm-secrets. Source: its wiki, "ArgoCD Integration"."""
HelmFile = GitPath | RemoteFile | str
"""A file in git, on a web server, or at this path in a packed chart."""


def locate_file(source: ArgoSource, name: str, environment: BuildEnvironment) -> HelmFile:
    """Find an entry of `valueFiles` or `fileParameters`, such as `$values/prod.yaml`."""
    name = _HELM_SECRETS.sub("", name)
    ref, _, path = name.partition("/")
    origin = source.refs.get(ref, source.location)
    name = environment.substitute(f"/{path}" if ref in source.refs else name)
    if "://" in name:
        url = parse_source_url(name)
        if url is None or url.scheme not in HTTP_SCHEMES:
            raise NotRenderable(f"{source.prefix}helm has a file whose URL isn't HTTP or HTTPS")
        return RemoteFile(str(url))
    if ref in source.refs:
        _check_ref(ref, origin, source.location)
    directory = origin.path if isinstance(origin, GitPath) else ""
    path = posixpath.normpath(posixpath.join(directory, name).lstrip("/"))
    return replace(origin, path=path) if isinstance(origin, GitPath) else path


def _check_ref(ref: str, origin: GitPath | RemoteChart, chart: GitPath | RemoteChart) -> None:
    if isinstance(origin, RemoteChart):
        raise AgentRejected(f"{ref} is a chart, and Helm charts aren't supported for `ref` sources")
    # A branch gets a new commit, so it can't be at a tag afterward.
    if isinstance(chart, GitPath) and is_pinned(chart.revision) != is_pinned(origin.revision):
        urls = {item.url.strip().lower().removesuffix(".git") for item in (origin, chart)}
        if len(urls) == 1:
            raise AgentRejected(
                f"{ref} cannot reference a different revision of the same repository: use the "
                "same targetRevision in both sources"
            )


@dataclass(frozen=True, slots=True)
class HelmOptions:
    """The options of one source. `packed_files` has the files of a chart that isn't in git."""

    context: StepContext
    source: ArgoSource
    options: Fields
    environment: BuildEnvironment
    packed_files: Mapping[str, bytes]

    def read_release(self, chart: GitPath | RemoteChart) -> Release:
        """Return the release that Argo CD renders with `helm template`."""
        options = self.options
        inline = options.get_map("valuesObject")
        if "valuesObject" not in options:
            inline = Fields.parse(options.get_str("values"), f"{options.prefix}values")
        # Argo CD never deploys test hooks, so `skipTests` makes no difference.
        return Release(
            chart=chart,
            name=options.get_str("releaseName") or self.source.application,
            namespace=options.get_str("namespace") or self.source.namespace or "default",
            values=(*self._list_values_files(), inline.value),
            assignments=tuple(self._list_assignments()),
            ignores_missing_files=options.get_bool("ignoreMissingValueFiles"),
            includes_crds=not options.get_bool("skipCrds"),
            skips_schema_validation=options.get_bool("skipSchemaValidation"),
            capabilities=options.pick("kubeVersion", "apiVersions"),
        )

    def _list_values_files(self) -> Iterator[GitPath | EncryptedValues | Mapping[str, Any]]:
        names = self.options.get_strs("valueFiles")
        files = [locate_file(self.source, name, self.environment) for name in names]
        taken = set(files)  # a file that is listed by name keeps its own position
        for name, file in zip(names, files, strict=True):
            matches = self._find_matches(file)
            if matches == [] and not self.options.get_bool("ignoreMissingValueFiles"):
                raise AgentRejected(f"{self.options.prefix}valueFiles: no file matches {name}")
            for item in matches if matches is not None else [file]:
                if item == file or item not in taken:
                    taken.add(item)
                    if not isinstance(item, GitPath):
                        yield self._parse_values(item)
                    else:
                        yield EncryptedValues(item) if _HELM_SECRETS.match(name) else item

    def _find_matches(self, file: HelmFile) -> list[HelmFile] | None:
        """Return the files that match, a directory's own ones first. None if it's no pattern."""
        if isinstance(file, str):
            return [*_sort_matches(self.packed_files, file)]
        if isinstance(file, RemoteFile) or not WILDCARD.search(file.path):
            return None
        candidates = list_candidates(self.context.open_repository(file), file.path)
        return [replace(file, path=path) for path in _sort_matches(candidates, file.path)]

    def _parse_values(self, file: HelmFile) -> Mapping[str, Any]:
        return Fields.parse(self._read(file), f"a file of {self.options.prefix}valueFiles").value

    def _read(self, file: HelmFile) -> bytes:
        if isinstance(file, GitPath):
            reader = self.context.open_repository(file)
            return reader.read(reader.resolve(reader.root, file.path))
        if isinstance(file, RemoteFile):
            return bytes(self.context.ask(file))
        if file not in self.packed_files:
            raise AgentRejected(f"the chart has no file {file}: check the path")
        return self.packed_files[file]

    def _list_assignments(self) -> Iterator[Assignment]:
        """Yield `--set`, `--set-string` and `--set-file`, in the order that helm applies them."""
        parameters = self.options.get_maps("parameters")
        for entry in sorted(parameters, key=lambda entry: entry.get_bool("forceString")):
            value = self.environment.substitute(entry.get_str("value"))
            if not (value.startswith("{") and value.endswith("}")):
                value = _UNESCAPED_COMMA.sub(r"\\,", value)
            yield _make_assignment(entry, value, force_string=entry.get_bool("forceString"))
        for entry in self.options.get_maps("fileParameters"):
            content = self._read(locate_file(self.source, entry.get_str("path"), self.environment))
            value = escape_value(content.decode(errors="replace"))
            yield _make_assignment(entry, value, force_string=True)


def _make_assignment(entry: Fields, value: str, *, force_string: bool) -> Assignment:
    return Assignment(f"{entry.get_str('name')}={value}", entry.prefix.rstrip("."), force_string)


def _sort_matches(paths: Iterable[str], pattern: str) -> list[str]:
    matches = (path for path in paths if matches_path(path, pattern))
    return sorted(matches, key=lambda path: (path.split("/")[:-1], path))
