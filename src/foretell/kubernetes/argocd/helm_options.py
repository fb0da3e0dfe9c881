"""Translate the `helm` options of an Application's source into a Helm release.

From lowest to highest precedence, values come from `valueFiles`, `valuesObject` (or else `values`),
`parameters` and `fileParameters`. A file can be named in these ways:

    prod.yaml                       relative to the chart
    /envs/prod.yaml                 relative to the root of the chart's repository
    $values/envs/prod.yaml          in the repository of the source with `ref: values`
    https://example.com/prod.yaml   on a web server
    secrets://prod.yaml             encrypted, for the plug-in helm-secrets

Mirrors `helmTemplate` in reposerver/repository/repository.go (Argo CD 3.5.13).
"""

import posixpath
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby
from typing import Any

from msgspec import field

from foretell.errors import AgentRejected, NotRenderable
from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.argocd.environment import BuildEnvironment
from foretell.kubernetes.argocd.repository import is_pinned
from foretell.kubernetes.argocd.spec import HELM_SECRETS
from foretell.kubernetes.helm.values import parse_values
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.problems import ProblemScope, RenderProblem
from foretell.kubernetes.sources.remotes import parse_source_url
from foretell.kubernetes.sources.set_values import decode_set_file, escape_value
from foretell.kubernetes.sources.specs import (
    ArgoSource,
    Assignment,
    EncryptedValues,
    GitPath,
    Release,
    RemoteChart,
    RemoteFile,
)
from foretell.kubernetes.sources.steps import StepContext
from foretell.prose import compose
from foretell.text.globs import Dialect, has_wildcard, matches_glob
from foretell.text.urls import HTTP_SCHEMES

_UNESCAPED_COMMA = re.compile(r"(?<!\\),")


class _PackedFile(Frozen):
    """A file inside the archive of a chart from a chart repository or registry."""

    path: str


HelmFile = GitPath | RemoteFile | _PackedFile


class HelmOptions(Frozen):
    """The `helm` field of one source.

    Attributes:
        packed_files: The contents of the chart archive by path. Empty for a chart in git.
        pointers: `read_release` adds a problem for each of the `fileParameters` in Git LFS.
    """

    context: StepContext
    source: ArgoSource
    options: Fields
    environment: BuildEnvironment
    packed_files: NoRepr[Mapping[str, bytes]] = field(default_factory=dict)
    pointers: list[RenderProblem] = field(default_factory=list)

    def read_release(self, chart: GitPath | RemoteChart) -> Release:
        """Return the release that Argo CD renders with `helm template`."""
        options = self.options
        inline = options.get_map("valuesObject").value
        if "valuesObject" not in options:
            inline = parse_values(options.get_str("values"), f"{options.prefix}values")

        # Argo CD never deploys test hooks, so `skipTests` makes no difference.
        return Release(
            chart=chart,
            name=options.get_str("releaseName") or self.source.application,
            namespace=options.get_str("namespace") or self.source.namespace or "default",
            values=(*self._list_values_files(), inline),
            assignments=tuple(self._list_assignments()),
            ignores_missing_files=options.get_bool("ignoreMissingValueFiles"),
            includes_crds=not options.get_bool("skipCrds"),
            skips_schema_validation=options.get_bool("skipSchemaValidation"),
            capabilities=options.pick("kubeVersion", "apiVersions"),
        )

    def check_repeated_files(self) -> Iterator[RenderProblem]:
        """Yield a problem for each values file whose precedence depends on Argo CD's version."""
        names = self.options.get_strs("valueFiles")
        files = (locate_file(self.source, name, self.environment) for name in names)
        for file, count in Counter(file for file, _ in groupby(files)).items():
            if count > 1 and isinstance(file, GitPath):
                message = compose(
                    t"valueFiles repeats {file.path}, which Argo CD before 3.4 applies again"
                ).advise(t"List it once")
                yield RenderProblem(
                    message, lacks_objects=False, scope=ProblemScope.FILE, file=file.path
                )

    def _list_values_files(self) -> Iterator[GitPath | EncryptedValues | Mapping[str, Any]]:
        """Yield each values file: by path if it's in git, and otherwise as parsed values."""
        for name, file in self._find_values_files():
            if isinstance(file, GitPath):
                yield EncryptedValues(file) if HELM_SECRETS.match(name) else file
            else:
                description = f"a file of {self.options.prefix}valueFiles"
                yield parse_values(self._read(file), description)

    def _find_values_files(self) -> Iterator[tuple[str, HelmFile]]:
        """Yield each entry of `valueFiles` with each of its files.

        Each file applies once: where it's first named, or else where a glob first matches it
        (`getResolvedValueFiles`). So `["*.yaml", "a.yaml"]` applies `a.yaml` last. This follows
        Argo CD 3.4 and later. Up to 3.3.1, a repeated file applied again.
        """
        names = self.options.get_strs("valueFiles")
        files_or_globs = [locate_file(self.source, name, self.environment) for name in names]
        listed = set(files_or_globs)
        seen = set()
        for name, file_or_glob in zip(names, files_or_globs, strict=True):
            files = self._expand_glob(file_or_glob)
            if not files and not self.options.get_bool("ignoreMissingValueFiles"):
                raise AgentRejected(f"{self.options.prefix}valueFiles: no file matches {name}")

            for file in files:
                is_from_glob = file != file_or_glob
                if file in seen or (is_from_glob and file in listed):
                    continue
                seen.add(file)
                yield name, file

    def _expand_glob(self, file: HelmFile) -> list[HelmFile]:
        """Return the matching files. A URL or a plain git path is returned even if it's missing."""
        if isinstance(file, _PackedFile):
            return [_PackedFile(path) for path in _sort_matches(self.packed_files, file.path)]
        if isinstance(file, RemoteFile) or not has_wildcard(file.path):
            return [file]

        candidates = self.context.open_repository(file).list_candidates(file.path)
        return [replace(file, path=path) for path in _sort_matches(candidates, file.path)]

    def _read(self, file: HelmFile) -> bytes:
        if isinstance(file, GitPath):
            reader = self.context.open_repository(file)
            return reader.read(reader.resolve(reader.root, file.path))
        if isinstance(file, RemoteFile):
            return self.context.require(file)
        if file.path not in self.packed_files:
            raise AgentRejected(f"the chart has no file {file.path}: check the path")
        return self.packed_files[file.path]

    def _read_parameter(self, file: HelmFile) -> bytes:
        if not isinstance(file, GitPath):
            return self._read(file)
        reader = replace(self.context.open_repository(file), problems=self.pointers)
        return reader.read_data(reader.resolve(reader.root, file.path))

    def _list_assignments(self) -> Iterator[Assignment]:
        """Yield `--set`, `--set-string` and `--set-file`, in the order that helm applies them."""
        parameters = self.options.get_maps("parameters")
        typed = [entry for entry in parameters if not entry.get_bool("forceString")]
        strings = [entry for entry in parameters if entry.get_bool("forceString")]
        for entry in typed + strings:
            value = self.environment.substitute(entry.get_str("value"))
            # Helm splits `--set` at commas. Argo CD escapes them, except in a list such as `{a,b}`
            # (`cleanSetParameters` in util/helm/cmd.go).
            if not (value.startswith("{") and value.endswith("}")):
                value = _UNESCAPED_COMMA.sub(r"\\,", value)
            yield _make_assignment(entry, value, force_string=entry.get_bool("forceString"))

        for entry in self.options.get_maps("fileParameters"):
            path = entry.get_str("path")
            content = self._read_parameter(locate_file(self.source, path, self.environment))
            value = escape_value(decode_set_file(content, path))
            yield _make_assignment(entry, value, force_string=True)


def locate_file(source: ArgoSource, name: str, environment: BuildEnvironment) -> HelmFile:
    """Resolve an entry of `valueFiles` or `fileParameters`, without reading it."""
    plain_name = HELM_SECRETS.sub("", name)
    # Split off `$values` before substituting, or it would be treated as an unset variable.
    ref, _, path_in_ref = plain_name.partition("/")
    ref_location = source.refs.get(ref)
    expanded = environment.substitute(f"/{path_in_ref}" if ref_location else plain_name)

    if "://" in expanded:
        url = parse_source_url(expanded)
        if url is None or url.scheme not in HTTP_SCHEMES:
            raise NotRenderable(f"{source.prefix}helm has a file whose URL isn't HTTP or HTTPS")
        return RemoteFile(str(url))

    if ref_location:
        _check_ref(ref, ref_location, chart=source.location)
    origin = ref_location or source.location
    directory = origin.path if isinstance(origin, GitPath) else ""
    # `join` discards the directory if the name starts with a slash.
    path = posixpath.normpath(posixpath.join(directory, expanded).lstrip("/"))
    return replace(origin, path=path) if isinstance(origin, GitPath) else _PackedFile(path)


def _check_ref(ref: str, origin: GitPath | RemoteChart, chart: GitPath | RemoteChart) -> None:
    """Reject a `$ref` as `resolveReferencedSources` and `runManifestGenAsync` do."""
    if isinstance(origin, RemoteChart):
        raise AgentRejected(f"{ref} is a chart, and Helm charts aren't supported for `ref` sources")

    # If the chart and the ref share a repository, Argo CD requires the same commit for both. A
    # branch such as `main` and a tag such as `v1.2.3` differ once a merge moves the branch.
    if isinstance(chart, GitPath) and is_pinned(chart.revision) != is_pinned(origin.revision):
        is_same_repository = _normalize_url(origin.url) == _normalize_url(chart.url)
        if is_same_repository:
            raise AgentRejected(
                f"{ref} cannot reference a different revision of the same repository: use the "
                "same targetRevision in both sources"
            )


def _normalize_url(url: str) -> str:
    return url.strip().lower().removesuffix(".git")


def _make_assignment(entry: Fields, value: str, *, force_string: bool) -> Assignment:
    return Assignment(f"{entry.get_str('name')}={value}", entry.prefix.rstrip("."), force_string)


def _sort_matches(paths: Iterable[str], pattern: str) -> list[str]:
    """Return the matching paths, with a directory's files before those of its subdirectories.

    Argo CD gets its order from `doublestar.FilepathGlob`, in `getResolvedValueFiles`.
    """
    matches = (path for path in paths if matches_glob(path, pattern, Dialect.DOUBLESTAR))
    return sorted(matches, key=lambda path: (path.split("/")[:-1], path))
