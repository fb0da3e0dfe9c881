"""Copy a kustomization and all that it refers to, so that kustomize reads only checked files.

Kustomize opens any directory and URL that a kustomization names, and has no option to prevent that.
So it runs on copies. Each kustomization is copied into a numbered directory of the build, and each
of its references is rewritten to point to a copy:

    resources: [../base, service.yaml]   becomes   resources: [../k1, file-3fa9…]

This is a security boundary. To support a new field, add it to `_KUSTOMIZATION_FIELDS` or
`_FIELD_TYPES`, in lowercase, because kustomize ignores the case of names. Kustomize gets a `PLAIN`
field unchecked, so it must not be able to hold a path or a URL.
"""

import os
import posixpath
import re
from collections.abc import Callable, Iterator, Sequence
from enum import Enum, auto
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.kustomize import ksops
from foretell.kubernetes.kustomize.build import BuildBase, BuildChart, KustomizeBuild
from foretell.kubernetes.kustomize.helm_charts import (
    ChartNamespaces,
    read_chart_generators,
    read_helm_charts,
)
from foretell.kubernetes.kustomize.kustomization import (
    MAX_DEPTH,
    KustomizationDirectory,
    is_inline,
    read_kustomization,
)
from foretell.kubernetes.kustomize.plugins import digest_plugin_config, read_builtin_plugins
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.files.artifacts import ArtifactFiles, is_ignored_by_git
from foretell.kubernetes.sources.files.directories import KUSTOMIZATION_FILES, RepositoryReader
from foretell.kubernetes.sources.problems import (
    MissingFile,
    RenderProblem,
    SkippedGenerator,
    make_placeholder_problem,
)
from foretell.kubernetes.sources.remotes import parse_remote, parse_remote_file
from foretell.kubernetes.sources.specs import GitPath
from foretell.kubernetes.sources.steps import StepContext
from foretell.model.digest import digest
from foretell.prose import compose
from foretell.system.reads import Reads
from foretell.text.lfs import PLACEHOLDER
from foretell.text.yaml import check_key_case, dump

_MAX_KUSTOMIZATIONS = 1000
_HELM_FIELDS = ("helmcharts", "helmglobals", "helmchartinflationgenerator")
_SSH_USER = re.compile(r"[\w-]+@[^/]*/")
_EDITED_FIELDS = (
    "namespace", "namePrefix", "nameSuffix", "images", "replicas", "patches", "components",
    "labels", "commonLabels", "commonAnnotations", "resources", "buildMetadata",
)  # fmt: skip
"""Foretell reads or edits these by their exact name, so they must be spelled in this case."""
_VALIDATED_SECRET_KEYS = (".dockercfg", ".dockerconfigjson", "ssh-privatekey")
"""The API server refuses a Secret of the matching type if one of these is empty."""


class _FieldType(Enum):
    """The content of a field, which decides how it's rewritten."""

    PLAIN = auto()
    MAP = auto()
    MAPS = auto()
    FILE = auto()
    FILES = auto()
    DIRECTORIES = auto()
    RESOURCES = auto()  # files or directories
    PATCHES = auto()  # files or inline text
    ENV_FILE = auto()
    ENV_FILES = auto()
    KEYED_FILES = auto()  # `[KEY=]PATH`
    GENERATORS = auto()
    PLUGINS = auto()


_KUSTOMIZATION_FIELDS = {
    "apiversion": _FieldType.PLAIN,
    "kind": _FieldType.PLAIN,
    "metadata": _FieldType.PLAIN,
    "namespace": _FieldType.PLAIN,
    "nameprefix": _FieldType.PLAIN,
    "namesuffix": _FieldType.PLAIN,
    "labels": _FieldType.PLAIN,
    "commonlabels": _FieldType.PLAIN,
    "commonannotations": _FieldType.PLAIN,
    "images": _FieldType.PLAIN,
    "imagetags": _FieldType.PLAIN,
    "replicas": _FieldType.PLAIN,
    "vars": _FieldType.PLAIN,
    "sortoptions": _FieldType.PLAIN,
    "generatoroptions": _FieldType.PLAIN,
    "buildmetadata": _FieldType.PLAIN,
    "resources": _FieldType.RESOURCES,
    "bases": _FieldType.RESOURCES,
    "components": _FieldType.DIRECTORIES,
    "crds": _FieldType.FILES,
    "configurations": _FieldType.FILES,
    "openapi": _FieldType.MAP,
    "patchesstrategicmerge": _FieldType.PATCHES,
    "patches": _FieldType.MAPS,
    "patchesjson6902": _FieldType.MAPS,
    "replacements": _FieldType.MAPS,
    "configmapgenerator": _FieldType.MAPS,
    "secretgenerator": _FieldType.MAPS,
    "generators": _FieldType.GENERATORS,
    "transformers": _FieldType.PLUGINS,
    "validators": _FieldType.PLUGINS,
}
"""The fields in types/kustomization.go (Kustomize 5.8.1), except those for Helm.

Others are rejected: a newer kustomize may use them to open files that aren't checked.
"""

_FIELD_TYPES = _KUSTOMIZATION_FIELDS | {
    "path": _FieldType.FILE,
    "paths": _FieldType.PATCHES,  # in PatchStrategicMergeTransformer
    "env": _FieldType.ENV_FILE,
    "envs": _FieldType.ENV_FILES,
    "files": _FieldType.KEYED_FILES,
}
"""Adds the fields with paths in nested maps and built-in plug-ins. Their other fields are plain."""


class KustomizationCopier:
    """Copies one kustomization into a build. Each of its bases gets a copier of its own.

    The `_copy_*` methods take a reference as the user wrote it, and return its replacement. If they
    return None, they have recorded a problem or a chart, and the entry is dropped.

    Args:
        parents: The directories of the kustomizations that include this one, outermost first.
        inherited_namespace: The `namespace` of the nearest parent that has one, or "".
    """

    def __init__(
        self,
        build: KustomizeBuild,
        step: StepContext,
        directory: KustomizationDirectory,
        kustomization: Fields,
        *,
        parents: Sequence[Path] = (),
        inherited_namespace: str = "",
    ) -> None:
        self._build = build
        self._step = step
        self._directory = directory
        self._reader = directory.reader
        self._kustomization = kustomization
        self._parents = parents
        self._outermost = parents[0] if parents else directory.path
        self._is_remote = not self._outermost.is_relative_to(self._reader.root)
        self._namespaces = ChartNamespaces(kustomization.get_str("namespace"), inherited_namespace)
        self._charts: list[BuildChart] = []

    def copy(self) -> str:
        """Copy the kustomization, and return the path by which a parent refers to the copy."""
        kustomization = self._kustomization
        self._check_nesting()
        name = self._directory.name
        self._copy_name = self._build.add_directory(f"{name} (remote)" if self._is_remote else name)

        for key in ("configMapGenerator", "secretGenerator"):
            for generator in kustomization.get_maps(key):
                self._build.generators.append(generator.get_str("name"))
        check_field_case(kustomization, name)

        content = self._rewrite(kustomization)
        # Foretell runs helm itself, and passes its output to kustomize as ordinary resources.
        content.pop("helmGlobals", None)
        if content.pop("helmCharts", None):
            for release in read_helm_charts(self._directory, kustomization):
                self._charts.append(BuildChart(release, self._namespaces))
        for number, chart in enumerate(self._charts):
            file = f"chart-{number}.yaml"
            self._build.charts[f"{self._copy_name}/{file}"] = chart
            content.setdefault("resources", []).append(file)

        for key in content:
            if key.lower() not in _KUSTOMIZATION_FIELDS:
                self._reject_unknown_field(key)

        path = self._directory.path
        original = self._reader.find_kustomization(path) or path / "kustomization.yaml"
        self._add_file("kustomization.yaml", dump(content).encode(), original)
        return f"../{self._copy_name}"

    def _reject_unknown_field(self, key: str) -> None:
        """Fail like `Unmarshal` in types/kustomization.go (Kustomize 5.8.1), which is strict."""
        kustomization = self._kustomization
        if kustomization.get_str("apiVersion").startswith("kustomize.toolkit.fluxcd.io/"):
            if not (self._directory.is_built_by_flux or self._parents):
                kustomization.reject_unsupported(key)  # `kubectl apply -f` accepts the file
            raise AgentRejected(
                compose(
                    t"{kustomization.prefix}this is a Flux Kustomization, but kustomize reads a "
                    t"file of this name as its own configuration"
                ).advise(t"Rename the file")
            )

        # Flux rewrites the kustomization in its `path`, and drops the unknown fields: see
        # `WriteFile` in kustomize_generator.go (fluxcd/pkg/kustomize 1.35.7).
        is_dropped = self._directory.is_built_by_flux and not self._parents
        if is_dropped or key.lower() in _HELM_FIELDS:
            kustomization.reject_unsupported(key)
        else:
            raise AgentRejected(
                f"{kustomization.prefix}kustomize has no field {key}. Correct or remove it"
            )

    def _check_nesting(self) -> None:
        if self._directory.path in self._parents:
            raise AgentRejected(
                f"kustomization {self._directory.name} includes itself: remove the cycle"
            )
        if len(self._build.directories) >= _MAX_KUSTOMIZATIONS or len(self._parents) >= MAX_DEPTH:
            raise AgentRejected(
                f"cannot build more than {_MAX_KUSTOMIZATIONS:,} kustomizations or {MAX_DEPTH} "
                "levels: plan a smaller directory"
            )

    def _rewrite(self, fields: Fields) -> dict[str, Any]:
        """Return a map with its references rewritten, and without its null fields.

        The map is a kustomization, a map inside one, or the config of a built-in plug-in.
        """
        rewritten = {}
        for key, value in fields.value.items():
            if value is None:
                continue
            # Kustomize ignores the case of keys, and treats some Unicode letters as ASCII letters.
            # Such a key could name a file without matching an entry of `_FIELD_TYPES`.
            if not (key.isascii() and key.isalnum()):
                raise AgentRejected(f"{fields.prefix}{key}: unknown field")

            self._record_effects(key.lower(), value)
            rewritten[key] = self._rewrite_field(fields, key)

        for failure in self._list_failed_downloads(fields):
            # The generator may also read a rendered manifest, which the problem's scope omits.
            names = _list_generator_inputs(Fields(rewritten))
            contents = (self._build.files.get(f"{self._copy_name}/{name}", b"") for name in names)
            fingerprint = digest("generator", failure.fingerprint, *contents)
            self._build.problems.append(replace(failure, fingerprint=fingerprint))
        return rewritten

    def _rewrite_entries(self, entries: Sequence[Fields]) -> Iterator[dict[str, Any]]:
        """Rewrite a list of maps, and drop each generator whose download has failed."""
        for entry in entries:
            rewritten = self._rewrite(entry)  # records the inputs of a dropped one too
            if not self._list_failed_downloads(entry):
                yield rewritten

    def _list_failed_downloads(self, generator: Fields) -> list[RenderProblem]:
        return list(
            filter(None, map(self._find_download_problem, _list_generator_inputs(generator)))
        )

    def _find_download_problem(self, reference: str) -> RenderProblem | None:
        remote = parse_remote_file(reference)
        fetched = self._step.answers.get(remote) if remote else None
        return fetched if isinstance(fetched, RenderProblem) else None

    def _record_effects(self, name: str, value: object) -> None:
        """Record in the build whether a field renames, patches or copies between objects."""
        # `prefix` and `suffix` are fields of plug-ins, such as PrefixTransformer.
        if name in ("nameprefix", "namesuffix", "prefix", "suffix"):
            self._build.name_affixes.append(str(value))
        if name in ("replacements", "vars", "transformers") and value:
            self._build.copies_fields = True
        if name in ("openapi", "crds"):
            self._build.has_own_schema = True
        if name in ("patches", "patchesstrategicmerge") and isinstance(value, list):
            self._build.patched_kinds += map(_get_target_kind, value)

    def _rewrite_field(self, fields: Fields, key: str) -> object:
        """Copy the files that a field refers to, and return its value with the new paths."""
        value = fields.value[key]
        match _FIELD_TYPES.get(key.lower(), _FieldType.PLAIN):
            case _FieldType.PLAIN:
                return value
            case _FieldType.MAP:
                return self._rewrite(fields.get_map(key))
            case _FieldType.MAPS:
                if isinstance(value, str):  # the inline `patches` of PatchStrategicMergeTransformer
                    return value
                return list(self._rewrite_entries(fields.get_maps(key)))
            case _FieldType.FILE:
                return self._copy_file(value) if fields.get_str(key) else value
            case _FieldType.ENV_FILE:
                return self._copy_generator_input(value) if fields.get_str(key) else value
            case _FieldType.FILES:
                return _copy_each(fields.get_strs(key), self._copy_file)
            case _FieldType.DIRECTORIES:
                return _copy_each(fields.get_strs(key), self._copy_directory)
            case _FieldType.RESOURCES:
                return _copy_each(fields.get_strs(key), self._copy_resource)
            case _FieldType.PATCHES:
                return _copy_each(fields.get_strs(key), self._copy_patch)
            case _FieldType.ENV_FILES:
                return _copy_each(fields.get_strs(key), self._copy_generator_input)
            case _FieldType.KEYED_FILES:
                return _copy_each(fields.get_strs(key), self._copy_keyed_file)
            case _FieldType.GENERATORS:
                return _copy_each(fields.get_strs(key), self._copy_generator_plugin)
            case _FieldType.PLUGINS:
                return _copy_each(fields.get_strs(key), self._copy_plugin)

    def _copy_resource(self, reference: str) -> str | None:
        """Copy a file or a base.

        Mirrors `accumulateResources` in internal/target/kusttarget.go (Kustomize 5.8.1).
        """
        remote = parse_remote(reference)
        if remote is None:
            if self._skip_submodule(reference):
                return None
            path = self._directory.resolve(reference)
            if path.is_dir():
                return self._copy_base(reference)
            content = self._reader.read_stored(path)
            if self._reader.skip_pointer(path, content, is_standalone=False):
                return None
            return self._add_copy(path, content)

        # `github.com/org/repo/app.yaml` may also be a local file, which kustomize tries first.
        is_http = reference.lower().startswith(("http://", "https://"))
        if not is_http and self._reader.find(f"{self._directory.name}/{reference}").is_file():
            return self._copy_file(f"./{reference}")

        fetched = self._step.answers.get(remote)
        if isinstance(fetched, RenderProblem):
            self._build.problems.append(fetched)
            return None
        is_base = isinstance(remote, GitPath)
        return self._copy_base(reference) if is_base else self._copy_file(reference)

    def _skip_submodule(self, reference: str) -> bool:
        """Return whether a local path is in a git submodule, and record a problem if so."""
        try:
            path = self._reader.resolve(self._directory.path, reference)
            if path.is_dir():
                self._reader.reject_submodule(path / KUSTOMIZATION_FILES[0])
        except NotRenderable as error:
            self._build.problems.append(RenderProblem.from_error(error))
            return True
        return False

    def _copy_base(self, reference: str) -> str:
        build = self._build
        first = len(build.directories)
        first_problem = len(build.problems)
        path = self._copy_directory(reference)
        if numbers := range(first, len(build.directories)):  # none if it's already recorded
            build.bases[f"k{first}"] = BuildBase(
                name=build.directories[first],
                directories=frozenset(f"k{number}" for number in numbers),
                problems=tuple(build.problems[first_problem:]),
            )
        return path

    def _copy_directory(self, reference: str) -> str:
        remote = parse_remote(reference)
        if isinstance(remote, GitPath):
            reader = replace(self._reader, root=self._step.find_root(remote), artifact=None)
            return self._include_base(reader, remote, reader.resolve(reader.root, remote.path))

        if _SSH_USER.match(reference):
            raise NotRenderable(
                compose(
                    t"{self._directory.name} has a base that may be a URL or a directory"
                ).advise(t"Write USER@HOST:PATH or ./DIRECTORY")
            )

        path = self._directory.resolve(reference)
        repository = self._directory.repository
        if self._reader.reads and not self._step.answers:
            # This build only records which files are read, and is never run. So a base that many
            # overlays share needs to be read just once, and the reference needs no rewriting.
            key = "base", path, repository.artifact
            self._reader.reads.add_once(key, partial(self._record_base, path))
            return reference
        return self._include_base(self._reader, repository, path)

    def _record_base(self, path: Path, reads: Reads) -> bool:
        """Record the files that a base reads, and return whether other overlays can skip it.

        They can't if it has `helmCharts`, because each build must list its own charts.
        """
        repository = self._directory.repository
        artifact = ArtifactFiles(repository.artifact, reads) if repository.artifact else None
        chart_count = len(self._build.charts)
        self._include_base(replace(self._reader, reads=reads, artifact=artifact), repository, path)
        return len(self._build.charts) == chart_count

    def _include_base(self, reader: RepositoryReader, repository: GitPath, path: Path) -> str:
        return KustomizationCopier(
            self._build,
            self._step,
            KustomizationDirectory(reader, repository, path),
            read_kustomization(reader, path),
            parents=(*self._parents, self._directory.path),
            inherited_namespace=self._namespaces.own or self._namespaces.inherited,
        ).copy()

    def _copy_file(self, reference: str, lfs_stand_in: bytes | None = None) -> str:
        """Copy a file. Without `lfs_stand_in`, raises NotRenderable if it's in Git LFS."""
        if remote := parse_remote_file(reference):
            content = self._step.require(remote)
            self._reader.consume_quota(len(content))
            return self._add_file(
                f"download-{list(self._step.answers).index(remote)}.yaml", content
            )

        if not parse_remote(reference) and self._skip_submodule(reference):
            # A patch can change any object, so make this kustomization fail on a missing file.
            return "unavailable"

        path = self._directory.resolve(reference)
        if lfs_stand_in is None:
            return self._add_copy(path, self._reader.read(path))
        content = self._reader.read_data(path)
        return self._add_copy(path, lfs_stand_in if content == PLACEHOLDER else content)

    def _add_copy(self, path: Path, content: bytes) -> str:
        """Add a file of the repository to the build, and return its name there."""
        original = self._reader.relative_path(path)
        # Use a flat name, because creating the directories can take longer than the build.
        prefix = "remote" if self._is_remote else "file"
        name = f"{prefix}-{sha256(os.fsencode(original)).hexdigest()[:32]}"
        self._build.file_names[name] = original
        return self._add_file(name, content, path)

    def _copy_keyed_file(self, entry: str) -> str:
        """Copy a generator's `[KEY=]PATH`. Always set the key, whose default is the file name."""
        key, _, reference = entry.rpartition("=")
        key = key or posixpath.basename(reference)
        stand_in = b"{}" if key in _VALIDATED_SECRET_KEYS else b""
        return f"{key}={self._copy_generator_input(reference, stand_in, stand_in or PLACEHOLDER)}"

    def _copy_generator_input(
        self, reference: str, stand_in: bytes = b"", lfs_stand_in: bytes = b""
    ) -> str:
        """Copy a file that a generator reads. The stand-ins are for a missing file or a pointer."""
        if self._find_download_problem(reference):
            return "unavailable"  # `_rewrite` records the problem after it has read the other files

        if parse_remote(reference) or self._is_remote:
            return self._copy_file(reference, lfs_stand_in)
        path = self._reader.find(posixpath.join(self._directory.name, reference))
        if path.exists():
            return self._copy_file(reference, lfs_stand_in)

        name = self._reader.relative_path(path)
        problem = make_placeholder_problem(
            f"{name} doesn't exist: check the path",
            MissingFile(name),
            is_expected=is_ignored_by_git(self._reader.reads or Reads(self._reader.root), name),
        )
        self._build.problems.append(problem)
        return self._add_file(f"missing/{name}", stand_in)

    def _copy_patch(self, entry: str) -> str:
        return self._add_inline_file(entry) if is_inline(entry) else self._copy_file(entry)

    def _copy_generator_plugin(self, entry: str) -> str | None:
        """Copy an entry of `generators`. An unsupported one is skipped, unlike a transformer."""
        try:
            if generators := ksops.convert_to_builtin(self._directory, entry):
                return self._add_inline_file("---\n".join(map(dump, generators)))
            if releases := read_chart_generators(self._directory, entry):
                # Kustomize passes its namespace only to the entries of `helmCharts`.
                namespaces = ChartNamespaces(own="", inherited="")
                self._charts += [BuildChart(release, namespaces) for release in releases]
                return None
            return self._copy_plugin(entry)
        except NotRenderable as error:
            cause = SkippedGenerator(digest_plugin_config(self._directory, entry))
            problem = RenderProblem(error.text, error.diagnostic_reason, cause=cause)
            self._build.problems.append(problem)
            self._reader.record_possible_inputs(self._directory.path)
            return None

    def _copy_plugin(self, entry: str) -> str:
        configs = read_builtin_plugins(self._directory, entry)
        texts = [dump(self._rewrite(config)) for config in configs]
        return self._add_inline_file("---\n".join(texts))

    def _add_inline_file(self, text: str) -> str:
        return self._add_file(f"inline-{len(self._build.files)}.yaml", text.encode())

    def _add_file(self, name: str, content: bytes, original: Path | None = None) -> str:
        path = f"{self._copy_name}/{name}"
        self._build.files[path] = content
        if original and not self._is_remote:
            self._build.origins[path] = posixpath.relpath(original, self._outermost)
        return name


def check_field_case(kustomization: Fields, directory: str) -> None:
    """Refuse a field such as `Images`, which kustomize reads, but an override would miss."""
    check_key_case(kustomization.value, _EDITED_FIELDS, f"kustomization {directory}")


def _list_generator_inputs(fields: Fields) -> Iterator[str]:
    """Yield the paths and URLs that a generator reads. Other maps have none."""
    for key in fields.value:
        field_type = _FIELD_TYPES.get(key.lower())
        if field_type is _FieldType.ENV_FILE:
            yield fields.get_str(key)
        elif field_type is _FieldType.ENV_FILES:
            yield from fields.get_strs(key)
        elif field_type is _FieldType.KEYED_FILES:
            yield from (entry.rpartition("=")[2] for entry in fields.get_strs(key))


def _get_target_kind(patch: object) -> str:
    match patch:
        case {"target": {"kind": str(kind)}}:
            return kind
        case _:
            return ".*"


def _copy_each(entries: Sequence[str], copy: Callable[[str], str | None]) -> list[str]:
    paths = [copy(entry) for entry in entries if entry]
    return [path for path in paths if path is not None]
