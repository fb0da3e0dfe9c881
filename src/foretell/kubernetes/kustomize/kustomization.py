"""Prepare the input of kustomize, so that it reads only files that Foretell has checked.

Kustomize opens any directory and URL that a kustomization names, and has no option to prevent that.
So Foretell runs it on copies: each kustomization is copied into a numbered directory, and each of
its references is rewritten to point to a copy. See
docs/adr/0019-run-kustomize-on-a-validated-copy.md.
"""

import os
import posixpath
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.kustomize import ksops
from foretell.kubernetes.kustomize.deployer_patches import DeployerPatches, find_deployer_patches
from foretell.kubernetes.kustomize.helm_charts import ChartNamespaces, read_helm_chart
from foretell.kubernetes.kustomize.overrides import apply_overrides
from foretell.kubernetes.sources.artifacts import ArtifactFiles, is_ignored_by_git
from foretell.kubernetes.sources.directories import KUSTOMIZATION_FILES, RepositoryReader, is_chart
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderResult, YamlDocument
from foretell.kubernetes.sources.problems import (
    MissingFile,
    RenderProblem,
    SkippedGenerator,
    make_placeholder_problem,
)
from foretell.kubernetes.sources.remotes import Remote, parse_remote
from foretell.kubernetes.sources.specs import Directory, GitPath, Release, RemoteChart, RemoteFile
from foretell.model.digest import digest
from foretell.reasons import Reason
from foretell.system.reads import Reads
from foretell.text.yaml import check_key_case, dump, load_plain_documents

ROOT_DIRECTORY = "k0"
ROOT_FILE = f"{ROOT_DIRECTORY}/kustomization.yaml"
_MAX_KUSTOMIZATIONS = 1000
_MAX_DEPTH = 40
_SSH_USER = re.compile(r"[\w-]+@[^/]*/")
_SUPPORTED_FIELDS = re.compile(
    "apiVersion|kind|metadata|namespace|namePrefix|nameSuffix|labels|commonLabels|commonAnnotations"
    "|images|imageTags|replicas|vars|sortOptions|generatorOptions|buildMetadata|resources|bases"
    "|components|crds|configurations|openapi|patches|patchesStrategicMerge|patchesJson6902"
    "|replacements|configMapGenerator|secretGenerator|generators|transformers|validators",
    re.IGNORECASE,
)
"""Other fields are rejected: a newer kustomize may use them to open files that aren't checked."""
_EDITED_FIELDS = (
    "namespace", "namePrefix", "nameSuffix", "images", "replicas", "patches", "components",
    "labels", "commonLabels", "commonAnnotations", "resources", "buildMetadata",
)  # fmt: skip
"""The fields that Foretell reads or edits itself."""
_LISTING_FIELDS = frozenset({"apiVersion", "kind", "metadata", "resources", "bases"})
_BUILTIN_KIND = re.compile(
    "(ConfigMap|Secret)Generator|(Annotations|Hash|ImageTag|Label|Namespace|Patch|PatchJson6902"
    "|PatchStrategicMerge|Prefix|Suffix|PrefixSuffix|Replacement|ReplicaCount)Transformer"
)


@dataclass(slots=True)
class KustomizeBuild:
    """The input of one run of kustomize, which starts in the directory `k0`.

    `files` maps each path in the build to its content. `charts` lists the files that Helm still has
    to render, as a map from path to release. `directories` has the original names of `k0`, `k1` and
    so on. `origins` maps a copy to the path by which kustomize would name the original, and
    `annotations` has the options of `buildMetadata` that show such paths.
    """

    files: dict[str, bytes] = field(default_factory=dict, repr=False)
    charts: dict[str, Release] = field(default_factory=dict)
    directories: list[str] = field(default_factory=list)
    problems: list[RenderProblem] = field(default_factory=list)
    generators: list[str] = field(default_factory=list)
    name_affixes: list[str] = field(default_factory=list)
    chart_namespaces: dict[str, ChartNamespaces] = field(default_factory=dict)
    origins: dict[str, str] = field(default_factory=dict)
    annotations: list[str] = field(default_factory=list)
    copies_fields: bool = False
    """Whether it may copy a field from one object to another, as `replacements` do."""
    file_names: dict[str, str] = field(default_factory=dict)
    """The path in its repository of each copy that is named `file-…` or `remote-…`."""
    deployer_patches: DeployerPatches | None = None


FetchedRemotes = Mapping[Remote, Path | bytes | RenderProblem]
"""The checkout of each remote base and the content of each remote file, or why it's missing."""


class _NeedsFetch(Exception):
    def __init__(self, remote: Remote) -> None:
        self.remote = remote


def prepare_directory(
    root: Path,
    directory: Directory,
    fetched: FetchedRemotes,
    reads: Reads | None = None,
    *,
    tracks_origins: bool = False,
) -> KustomizeBuild | RenderResult | Remote:
    """Return the input for kustomize, or the manifests if they don't need it.

    If a remote base or file isn't in `fetched`, return it. The caller fetches it and calls again.
    With `tracks_origins`, kustomize tells the file of each object, which makes each patch slower.
    With `reads`, it only records the inputs and lists the charts. Such a build can't be run,
    because a base that an earlier call has recorded isn't read again.
    """
    reader = RepositoryReader(root.resolve(), reads=reads)
    if directory.location.artifact:
        reader.artifact = ArtifactFiles(directory.location.artifact, reads or Reads(reader.root))
    path = reader.resolve(reader.root, directory.location.path)
    if reader.artifact and not path.is_dir():
        raise AgentRejected(f"{directory.location.path} is a file: Flux expects a directory")
    if directory.needs_kustomization or reader.find_kustomization(path):
        kustomization = read_kustomization(reader, path)
    elif is_chart(path) and not reader.artifact:
        raise AgentRejected(
            f"{reader.relative_path(path)} is a chart: use the agent helm, or set `helm`"
        )
    else:
        resources = list(reader.list_resources(path, directory)) if path.is_dir() else [path]
        if (documents := _read_without_kustomize(reader, directory, resources)) is not None:
            return RenderResult(documents, problems=tuple(reader.problems))
        path = path if path.is_dir() else path.parent
        kustomization = Fields({"resources": [f"./{file.relative_to(path)}" for file in resources]})
    build = KustomizeBuild(problems=reader.problems)
    kustomization = apply_overrides(kustomization, directory, reader, path)
    _reject_empty(kustomization, reader, path)
    try:
        _copy_outermost(
            _KustomizationCopier(build, reader, directory.location, (path,), fetched),
            kustomization,
            build,
            ["originAnnotations"] if tracks_origins else [],
        )
    except _NeedsFetch as error:
        return error.remote
    for file, release in build.charts.items():
        capabilities = {**release.capabilities, **directory.capabilities}
        build.charts[file] = replace(release, capabilities=capabilities)
    if not (reads or build.copies_fields or build.annotations):
        build.deployer_patches = find_deployer_patches(directory, build.files[ROOT_FILE])
    return build


def _read_without_kustomize(
    reader: RepositoryReader, directory: Directory, resources: Sequence[Path]
) -> tuple[YamlDocument, ...] | None:
    """Return the manifests, or None if kustomize would change them."""
    has_overrides = bool(directory.overrides) if resources else "components" in directory.overrides
    if has_overrides or reader.needs_kustomize or not all(map(Path.is_file, resources)):
        return None
    return tuple(map(reader.read_document, resources))


def _reject_empty(kustomization: Fields, reader: RepositoryReader, directory: Path) -> None:
    """Raise kustomize's error for a kustomization without fields, unless Flux builds it.

    Kustomize can't see that, because our copy gets `buildMetadata`. So does Flux's copy.
    """
    fields = kustomization.value.items()
    is_empty = all(value in (None, "") or key in ("apiVersion", "kind") for key, value in fields)
    if is_empty and not reader.artifact:
        raise AgentRejected(
            f"kustomize could not build {reader.relative_path(directory)}: kustomization.yaml is "
            "empty. To deploy nothing, write `resources: []`"
        )


def _copy_outermost(
    copier: "_KustomizationCopier",
    kustomization: Fields,
    build: KustomizeBuild,
    own_options: Sequence[str],
) -> None:
    """Copy the outermost kustomization, and add Foretell's options to its `buildMetadata`.

    Record a render problem if its own `buildMetadata` asks for annotations whose paths can't be
    restored.
    """
    options = kustomization.get_strs("buildMetadata")
    metadata = {"buildMetadata": sorted({*own_options, *options})}
    copier.copy(replace(kustomization, value={**kustomization.value, **metadata}))
    build.annotations = [option for option in options if option.endswith("Annotations")]
    if build.annotations and (build.charts or build.files.keys() - build.origins.keys()):
        reason = f"{build.annotations[0]} isn't supported with charts, plug-ins or remote files"
        build.problems.append(RenderProblem(f"{kustomization.prefix}buildMetadata {reason}"))
        build.annotations = []


def prepare_post_renderer(release: Release) -> KustomizeBuild:
    """Return the build that applies a HelmRelease's last post-renderer.

    The input of the build is the same release with all earlier post-renderers applied.
    """
    *earlier, last = release.post_renderers
    fields = Fields(last)
    kustomization = {
        "resources": ["release.yaml"],
        "patches": [patch.pick("patch", "target") for patch in fields.get_maps("patches")],
        **fields.pick("images"),
    }
    source = replace(release, post_renderers=tuple(earlier), goes_through_kustomize=True)
    return KustomizeBuild(
        files={ROOT_FILE: dump(kustomization).encode()},
        charts={f"{ROOT_DIRECTORY}/release.yaml": source},
        directories=["the post-renderer"],
    )


def parse_image(text: str) -> dict[str, str]:
    """Parse `[NAME=]IMAGE[:TAG][@DIGEST]`, as `kustomize edit set image` does."""
    name, _, image = text.rpartition("=")
    image, _, digest = image.partition("@")
    tag = image.rpartition("/")[2].partition(":")[2]
    image = image.removesuffix(f":{tag}")
    entry = {"name": name or image, "newName": name and image, "newTag": tag, "digest": digest}
    return {key: value for key, value in entry.items() if value}


def read_kustomization(reader: RepositoryReader, directory: Path) -> Fields:
    """Parse the kustomization of a directory. Raises AgentRejected if it has none."""
    file = reader.find_kustomization(directory)
    if file is None:
        reader.reject_submodule(directory / KUSTOMIZATION_FILES[0])
        raise AgentRejected(
            f"{reader.relative_path(directory)} has no kustomization.yaml: check the path"
        )
    return Fields.parse(reader.read(file), reader.relative_path(file))


class _KustomizationCopier:
    """Copies one kustomization into a build.

    `include_stack` has the directories of the kustomizations that include this one, outermost
    first, and then this kustomization's own directory.
    """

    def __init__(
        self,
        build: KustomizeBuild,
        reader: RepositoryReader,
        location: GitPath,
        include_stack: Sequence[Path],
        fetched: FetchedRemotes,
    ) -> None:
        self._build = build
        self._reader = reader
        self._location = location
        self._include_stack = include_stack
        self._directory = include_stack[-1]
        self._fetched = fetched
        self._is_remote = not include_stack[0].is_relative_to(reader.root)
        self._path = reader.relative_path(self._directory)
        # Each kustomization is copied into its own directory: k0, k1 and so on.
        self._destination = f"k{len(build.directories)}"
        self._namespaces = ChartNamespaces("", "")

    def copy(self, kustomization: Fields, inherited_namespace: str = "") -> str:
        """Copy the kustomization and everything that it refers to. Return the copy's path."""
        self._namespaces = ChartNamespaces(kustomization.get_str("namespace"), inherited_namespace)
        if self._directory in self._include_stack[:-1]:
            raise AgentRejected(f"kustomization {self._path} includes itself: remove the cycle")
        if (
            len(self._build.directories) >= _MAX_KUSTOMIZATIONS
            or len(self._include_stack) > _MAX_DEPTH
        ):
            raise AgentRejected(
                f"cannot build more than {_MAX_KUSTOMIZATIONS:,} kustomizations or {_MAX_DEPTH} "
                "levels: plan a smaller directory"
            )
        self._build.directories.append(f"{self._path} (remote)" if self._is_remote else self._path)
        for key in ("configMapGenerator", "secretGenerator"):
            self._build.generators += (
                entry.get_str("name") for entry in kustomization.get_maps(key)
            )
        check_key_case(kustomization.value, _EDITED_FIELDS, f"kustomization {self._path}")
        content = self._rewrite(kustomization)
        content.pop("helmGlobals", None)
        if content.pop("helmCharts", None):
            content.setdefault("resources", []).extend(self._add_charts(kustomization))
        unknown_fields = [key for key in content if not _SUPPORTED_FIELDS.fullmatch(key)]
        kustomization.reject_unsupported(*unknown_fields)
        original = self._reader.find_kustomization(self._directory)
        original = original or self._directory / "kustomization.yaml"
        self._add_file("kustomization.yaml", dump(content).encode(), original)
        return f"../{self._destination}"

    def _rewrite(self, fields: Fields) -> dict[str, Any]:
        """Copy the files that `fields` refer to. Return the non-null fields with the new paths."""
        return {key: self._rewrite_field(fields, key) for key in fields.value if key in fields}

    def _rewrite_field(self, fields: Fields, key: str) -> Any:
        """Copy the files that a field refers to, and return its value with the new paths."""
        # Kustomize ignores the case of keys, and treats some Unicode letters as ASCII letters. Such
        # a key could name a file without being recognized below, so reject it.
        if not (key.isascii() and key.isalnum()):
            raise AgentRejected(f"{fields.prefix}{key}: unknown field")
        name = key.lower()
        if name in ("nameprefix", "namesuffix", "prefix", "suffix"):
            self._build.name_affixes.append(str(fields.value[key]))
        if name in ("replacements", "vars", "transformers") and fields.value[key]:
            self._build.copies_fields = True
        if copy := _PATH_LIST_COPIERS.get(name):
            paths = [copy(self, entry) for entry in fields.get_strs(key) if entry]
            return [path for path in paths if path]
        if name in _NESTED_LIST_FIELDS and not isinstance(fields.value[key], str):
            return [self._rewrite(entry) for entry in fields.get_maps(key)]
        if name in ("path", "env") and fields.get_str(key):
            copy_path = self.copy_generator_input if name == "env" else self.copy_file
            return copy_path(fields.get_str(key))
        return self._rewrite(fields.get_map(key)) if name == "openapi" else fields.value[key]

    def copy_file(self, reference: str) -> str:
        """Add a local or downloaded file to the build, and return its new path."""
        if isinstance(remote := parse_remote(reference), RemoteFile):
            content = self._get_fetched_remote(remote)
            assert isinstance(content, bytes)
            self._reader.consume_quota(len(content))
            return self._add_file(f"download-{list(self._fetched).index(remote)}.yaml", content)
        path = self._resolve_local(reference)
        original = self._reader.relative_path(path)
        # The copies lie side by side, because making their directories can take longer than the
        # build.
        prefix = "remote" if self._is_remote else "file"
        name = f"{prefix}-{sha256(os.fsencode(original)).hexdigest()[:32]}"
        self._build.file_names[name] = original
        return self._add_file(name, self._reader.read(path), path)

    def copy_generator_file(self, entry: str) -> str:
        """Copy the file of a generator's `[KEY=]PATH` entry, and return the new entry."""
        key, _, reference = entry.rpartition("=")
        return f"{key or posixpath.basename(reference)}={self.copy_generator_input(reference)}"

    def copy_generator_input(self, reference: str) -> str:
        """Copy a file that a generator reads. An empty one stands in for one that isn't in git."""
        if parse_remote(reference) or self._is_remote:
            return self.copy_file(reference)
        path = self._reader.find(posixpath.join(self._path, reference))
        if path.exists():
            return self.copy_file(reference)
        name = self._reader.relative_path(path)
        problem = make_placeholder_problem(
            f"{name} doesn't exist: check the path",
            MissingFile(),
            is_expected=is_ignored_by_git(self._reader.reads or Reads(self._reader.root), name),
        )
        self._build.problems.append(replace(problem, file=name))
        return self._add_file(f"missing/{name}", b"")

    def copy_patch(self, entry: str) -> str:
        return self._add_inline_file(entry) if _is_inline(entry) else self.copy_file(entry)

    def copy_directory(self, reference: str) -> str:
        """Add a local or remote base to the build, and return its new path."""
        if isinstance(location := parse_remote(reference), GitPath):
            root = self._get_fetched_remote(location)
            assert isinstance(root, Path)
            reader = replace(self._reader, root=root.resolve(), artifact=None)
            path = reader.resolve(reader.root, location.path)
        elif _SSH_USER.match(reference):
            raise NotRenderable(
                f"{self._path} has a base that may be a URL or a directory. Write "
                "USER@HOST:PATH or ./DIRECTORY"
            )
        else:
            reader, location, path = self._reader, self._location, self._resolve_local(reference)
        if reader.reads and reader is self._reader and not self._fetched:
            key = "base", path, location.artifact
            reader.reads.add_once(key, partial(self._record_base, path))
            return reference
        return self._copy_base(reader, location, path)

    def _record_base(self, path: Path, reads: Reads) -> bool:
        """Record a base's inputs. Return whether they're all that its other overlays need."""
        settings, chart_count = self._location.artifact, len(self._build.charts)
        artifact = ArtifactFiles(settings, reads) if settings else None
        reader = replace(self._reader, reads=reads, artifact=artifact)
        self._copy_base(reader, self._location, path)
        return len(self._build.charts) == chart_count

    def _copy_base(self, reader: RepositoryReader, location: GitPath, path: Path) -> str:
        copier = _KustomizationCopier(
            self._build, reader, location, (*self._include_stack, path), self._fetched
        )
        namespace = self._namespaces.own or self._namespaces.inherited
        return copier.copy(read_kustomization(reader, path), namespace)

    def copy_resource(self, reference: str) -> str:
        """Copy a file or a base, and return its new path.

        If it couldn't be fetched, record a render problem and return "".
        """
        remote = parse_remote(reference)
        # A reference that looks like a remote may also be the path of a local file. Kustomize then
        # uses the file, unless the reference is an HTTP URL.
        may_be_file = remote and not reference.lower().startswith(("http://", "https://"))
        if may_be_file and self._reader.find(f"{self._path}/{reference}").is_file():
            return self.copy_file(f"./{reference}")
        if remote and isinstance(problem := self._fetched.get(remote), RenderProblem):
            self._build.problems.append(problem)
            return ""
        is_directory = (
            isinstance(remote, GitPath) if remote else self._resolve_local(reference).is_dir()
        )
        return self.copy_directory(reference) if is_directory else self.copy_file(reference)

    def _get_fetched_remote(self, remote: Remote) -> Path | bytes:
        if remote not in self._fetched:
            raise _NeedsFetch(remote)
        if isinstance(content := self._fetched[remote], RenderProblem):
            raise NotRenderable(content.message, content.reason)
        return content

    def copy_generator(self, entry: str) -> str:
        """Copy a generator plug-in. If it isn't built in, record a render problem and return ""."""
        try:
            return self._replace_ksops(entry) or self.copy_plugin(entry)
        except NotRenderable as error:
            config: str | bytes = entry
            is_local_path = not (_is_inline(entry) or parse_remote(entry))
            if is_local_path and (path := self._resolve_local(entry)).is_file():
                config = self._reader.read(path)
            problem = RenderProblem(
                error.message,
                error.diagnostic_reason,
                cause=SkippedGenerator(digest("plugin", config)),
            )
            self._build.problems.append(problem)
            self._reader.record_possible_inputs(self._directory)
            return ""

    def _replace_ksops(self, entry: str) -> str:
        """Add built-in generators in place of ksops, and return their path. Else return ""."""
        configs = [ksops.list_files(config) for config in self._load_plugins(entry)]
        if self._reader.artifact or None in configs:
            return ""
        generators = []
        for name in (name for names in configs for name in names or ()):
            if not self._reader.exists(self._directory, name):
                return ""
            content = self._reader.read(self._resolve_local(name))
            for document in load_plain_documents(content, source=f"{self._path}/{name}"):
                if (own := ksops.make_generators(document.value)) is None:
                    return ""
                generators += own
        return self._add_inline_file("---\n".join(map(dump, generators))) if generators else ""

    def _load_plugins(self, entry: str) -> list[Any]:
        texts = [entry] if _is_inline(entry) else self._read_plugins(self._resolve_local(entry))
        source = f"a plug-in of {self._path}"
        return [x.value for text in texts for x in load_plain_documents(text, source=source)]

    def copy_plugin(self, entry: str) -> str:
        """Copy the config of built-in plug-ins. Raises NotRenderable for any other plug-in."""
        plugins = []
        for config in self._load_plugins(entry):
            match config:
                case {"apiVersion": "builtin", "kind": str(kind)} if _BUILTIN_KIND.fullmatch(kind):
                    plugins.append(dump(self._rewrite(Fields(config, f"{kind}: "))))
                case {"apiVersion": version} if version != "builtin" and self._reader.artifact:
                    raise AgentRejected(f"{self._path} needs a plug-in: external plugins disabled")
                case _:
                    raise NotRenderable(
                        f"{self._path} needs a plug-in, which Foretell doesn't run", Reason.PLUGIN
                    )
        return self._add_inline_file("---\n".join(plugins))

    def _read_plugins(self, path: Path, depth: int = 0) -> Iterator[bytes]:
        """Yield a file with plug-in configs, or the files that a directory's kustomization lists.

        Paths in these configs start at the kustomization that uses them, and not at that directory.
        """
        if not path.is_dir():
            yield self._reader.read(path)
            return
        kustomization = read_kustomization(self._reader, path)
        name = self._reader.relative_path(path)
        if depth > _MAX_DEPTH:
            raise AgentRejected(f"kustomization {name} includes itself: remove the cycle")
        # Any other field could edit a config, and so make it name a file that isn't checked.
        edits = kustomization.value.keys() - _LISTING_FIELDS
        entries = [*kustomization.get_strs("resources"), *kustomization.get_strs("bases")]
        if edits or any(map(parse_remote, entries)):
            raise NotRenderable(
                f"{name} edits or fetches plug-in configs, which isn't supported", Reason.PLUGIN
            )
        for entry in entries:
            yield from self._read_plugins(self._reader.resolve(path, entry), depth + 1)

    def _add_charts(self, kustomization: Fields) -> Iterator[str]:
        """Add the `helmCharts` to the build, and yield the file that each is rendered into."""
        if self._reader.artifact:
            raise AgentRejected(
                f"{self._path} has helmCharts, but Flux runs kustomize without --enable-helm: "
                "use a HelmRelease"
            )
        settings = kustomization.get_map("helmGlobals")
        check_key_case(settings.value, ["chartHome"], f"kustomization {self._path}")
        chart_home = settings.get_str("chartHome") or "charts"
        for number, entry in enumerate(kustomization.get_maps("helmCharts")):
            file = f"chart-{number}.yaml"
            release = read_helm_chart(entry, self._find_chart(entry, chart_home), self._to_git_path)
            self._build.charts[f"{self._destination}/{file}"] = release
            self._build.chart_namespaces[f"{self._destination}/{file}"] = self._namespaces
            yield file

    def _find_chart(self, entry: Fields, chart_home: str) -> GitPath | RemoteChart:
        name, repository, version = map(entry.get_str, ("name", "repo", "version"))
        if repository and version:
            chart_home = f"{chart_home}/{name}-{version}"
        local = replace(self._location, path=posixpath.join(self._path, chart_home, name))
        is_local = not repository or self._reader.find(local.path).is_dir()
        return local if is_local else RemoteChart(repository, name, version)

    def _to_git_path(self, reference: str) -> GitPath:
        return replace(
            self._location, path=self._reader.relative_path(self._resolve_local(reference))
        )

    def _resolve_local(self, reference: str) -> Path:
        if parse_remote(reference):
            raise NotRenderable(f"{self._path} has a URL where only a local file is supported")
        return self._reader.resolve(self._directory, reference)

    def _add_inline_file(self, text: str) -> str:
        return self._add_file(f"inline-{len(self._build.files)}.yaml", text.encode())

    def _add_file(self, name: str, content: bytes, original: Path | None = None) -> str:
        path = f"{self._destination}/{name}"
        self._build.files[path] = content
        if original and not self._is_remote:
            self._build.origins[path] = posixpath.relpath(original, self._include_stack[0])
        return name


def _is_inline(entry: str) -> bool:
    """Return whether a kustomization entry is YAML content, and not a path."""
    return "\n" in entry or entry.startswith("{")


_PATH_LIST_COPIERS: Mapping[str, Callable[[_KustomizationCopier, str], str]] = {
    "resources": _KustomizationCopier.copy_resource,
    "bases": _KustomizationCopier.copy_resource,
    "components": _KustomizationCopier.copy_directory,
    "crds": _KustomizationCopier.copy_file,
    "configurations": _KustomizationCopier.copy_file,
    "envs": _KustomizationCopier.copy_generator_input,
    "files": _KustomizationCopier.copy_generator_file,
    "patchesstrategicmerge": _KustomizationCopier.copy_patch,
    "paths": _KustomizationCopier.copy_patch,
    "generators": _KustomizationCopier.copy_generator,
    "transformers": _KustomizationCopier.copy_plugin,
    "validators": _KustomizationCopier.copy_plugin,
}
"""The fields that hold a list of paths, each with the method that copies one entry. The method
returns the rewritten entry, or "" to leave it out."""
_NESTED_LIST_FIELDS = frozenset(
    {"patches", "patchesjson6902", "replacements", "configmapgenerator", "secretgenerator"}
)
