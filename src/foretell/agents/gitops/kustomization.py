"""Prepare the input of kustomize, so that it reads nothing but checked files.

Kustomize opens any folder and address that a kustomization names, and has no option against that.
So it gets copies: each kustomization is rewritten into a numbered folder, and each reference in
it points to a copy. See docs/adr/0019-kustomize-builds-a-checked-copy.md.
"""

import posixpath
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from foretell.agents.gitops.fields import Fields
from foretell.agents.gitops.folders import (
    Files,
    find_kustomization,
    is_chart,
    reject_parameter_overrides,
)
from foretell.agents.gitops.objects import Output, Source
from foretell.agents.gitops.parts import (
    Folder,
    Location,
    NotRenderable,
    Omission,
    Release,
    RemoteChart,
    RemoteFile,
    add_inputs,
)
from foretell.agents.gitops.remotes import Remote, parse_remote
from foretell.domain.digest import digest
from foretell.domain.errors import AgentRejected
from foretell.formats.yaml import dump, load_documents
from foretell.kit.tree import resolve_inside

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
"""A newer kustomize may have other fields that name files."""
_BUILT_IN_PLUGINS = re.compile(
    "(ConfigMap|Secret)Generator|(Annotations|Hash|ImageTag|Label|Namespace|Patch|PatchJson6902"
    "|PatchStrategicMerge|Prefix|Suffix|PrefixSuffix|Replacement|ReplicaCount)Transformer"
)


@dataclass(slots=True)
class Build:
    """The input of one run of kustomize, which starts in the folder `k0`.

    `files` has the content for each path, and `charts` the release to render into it. `folders`
    has the original of `k0`, `k1` and so on.
    """

    files: dict[str, bytes] = field(default_factory=dict, repr=False)
    charts: dict[str, Release] = field(default_factory=dict)
    folders: list[str] = field(default_factory=list)
    omissions: list[Omission] = field(default_factory=list)
    generators: list[str] = field(default_factory=list)
    name_affixes: list[str] = field(default_factory=list)


Fetched = Mapping[Remote, Path | bytes | Omission]
"""The checkout of each remote base and the content of each remote file, or why it's missing."""


class _NeedsFetch(Exception):
    def __init__(self, remote: Remote) -> None:
        self.remote = remote


def prepare_folder(
    root: Path, folder: Folder, fetched: Fetched
) -> Build | Release | Output | Remote:
    """Return the input for kustomize or helm, or the manifests if they need neither.

    If a remote base or file isn't in `fetched`, return it. The caller fetches it and calls again.
    """
    files = Files(root.resolve())
    path = files.find(files.root, folder.location.path)
    if folder.release:
        reject_parameter_overrides(path)
    detects_tool = not (folder.needs_chart or folder.is_directory)
    if folder.needs_kustomization or (detects_tool and find_kustomization(path)):
        kustomization = _read_kustomization(files, path)
    elif folder.needs_chart or is_chart(path):
        if folder.release is None:
            raise AgentRejected(f"{files.name(path)} is a chart: use the agent helm, or set `helm`")
        return folder.release
    else:
        resources = list(files.list_resources(path, folder)) if path.is_dir() else [path]
        if not resources or (not folder.overrides and all(map(Path.is_file, resources))):
            sources = tuple(_read_source(files, file) for file in resources)
            return Output(sources, omissions=tuple(files.omissions))
        path = path if path.is_dir() else path.parent
        kustomization = Fields({"resources": [f"./{file.relative_to(path)}" for file in resources]})
    build = Build(omissions=files.omissions)
    kustomization = _track_origins(_override(kustomization, Fields(folder.overrides)), files)
    try:
        _Copier(build, files, folder.location, (path,), fetched).copy(kustomization)
    except _NeedsFetch as error:
        return error.remote
    return build


def _track_origins(kustomization: Fields, files: Files) -> Fields:
    """Make kustomize annotate each object with its file.

    If the kustomization asks for such annotations itself, their values count as unknown, because
    they would contain the paths of temporary copies.
    """
    options = ["originAnnotations"]
    for option in kustomization.texts("buildMetadata"):
        if option.endswith("Annotations"):
            files.omit(f"{kustomization.prefix}buildMetadata {option} isn't supported")
        else:
            options.append(option)
    return replace(kustomization, value={**kustomization.value, "buildMetadata": options})


def prepare_post_renderer(release: Release) -> Build:
    """Return the build that applies the last post-renderer to the rest of the release."""
    *earlier, last = release.post_renderers
    fields = Fields(last)
    kustomization = {
        "resources": ["release.yaml"],
        "patches": [patch.pick("patch", "target") for patch in fields.maps("patches")],
        **fields.pick("images"),
    }
    return Build(
        files={"k0/kustomization.yaml": dump(kustomization).encode()},
        charts={"k0/release.yaml": replace(release, post_renderers=tuple(earlier))},
        folders=["the post-renderer"],
    )


def parse_image(text: str) -> dict[str, str]:
    """Parse `[NAME=]IMAGE[:TAG][@DIGEST]`, as `kustomize edit set image` does."""
    name, _, image = text.rpartition("=")
    image, _, digest = image.partition("@")
    tag = image.rpartition("/")[2].partition(":")[2]
    image = image.removesuffix(f":{tag}")
    entry = {"name": name or image, "newName": name and image, "newTag": tag, "digest": digest}
    return {key: value for key, value in entry.items() if value}


def _read_source(files: Files, file: Path) -> Source:
    try:
        return Source(files.read(file).decode("utf-8-sig"), files.name(file))
    except UnicodeDecodeError:
        raise AgentRejected(f"cannot read {files.name(file)}: save it as UTF-8") from None


def _read_kustomization(files: Files, folder: Path) -> Fields:
    file = find_kustomization(folder)
    if file is None:
        raise AgentRejected(f"{files.name(folder)} has no kustomization.yaml: check the path")
    return Fields.parse(files.read(file), files.name(file))


def _override(kustomization: Fields, overrides: Fields) -> Fields:
    """Edit a kustomization as Flux and Argo CD do: extend lists and maps, and replace the rest."""
    edited = dict(kustomization.value)
    for key, value in overrides.value.items():
        if key in ("images", "replicas"):
            names = {entry.text("name") for entry in overrides.maps(key)}
            entries = kustomization.maps(key)
            edited[key] = [entry.value for entry in entries if entry.text("name") not in names]
        match edited.get(key), value:
            case list(existing), list():
                edited[key] = existing + value
            case dict(existing), dict():
                edited[key] = existing | value
            case _:
                edited[key] = value
    return replace(kustomization, value=edited)


class _Copier:
    """Adds one kustomization to a build. `chain` leads from the first folder to its own."""

    def __init__(
        self,
        build: Build,
        files: Files,
        location: Location,
        chain: Sequence[Path],
        fetched: Fetched,
    ) -> None:
        self._build, self._files, self._location, self._chain = build, files, location, chain
        self._folder, self._fetched = chain[-1], fetched
        self._is_remote = not chain[0].is_relative_to(files.root)
        self._name = files.name(self._folder)
        self._copy_folder = f"k{len(build.folders)}"

    def copy(self, kustomization: Fields) -> str:
        """Copy it with everything that it refers to. Return the path for other kustomizations."""
        if self._folder in self._chain[:-1]:
            raise AgentRejected(f"kustomization {self._name} includes itself: remove the cycle")
        if len(self._build.folders) >= _MAX_KUSTOMIZATIONS or len(self._chain) > _MAX_DEPTH:
            raise AgentRejected(
                f"cannot build more than {_MAX_KUSTOMIZATIONS:,} kustomizations or {_MAX_DEPTH} "
                "levels: plan a smaller folder"
            )
        self._build.folders.append(f"{self._name} (remote)" if self._is_remote else self._name)
        for key in ("configMapGenerator", "secretGenerator"):
            self._build.generators += (entry.text("name") for entry in kustomization.maps(key))
        content = self._rewrite(kustomization)
        content.pop("helmGlobals", None)
        if content.pop("helmCharts", None):
            content.setdefault("resources", []).extend(self._add_charts(kustomization))
        kustomization.reject_unsupported(
            *(key for key in content if not _SUPPORTED_FIELDS.fullmatch(key))
        )
        self._write("kustomization.yaml", dump(content).encode())
        return f"../{self._copy_folder}"

    def _rewrite(self, fields: Fields) -> dict[str, Any]:
        """Return a kustomization, one of its entries or a plug-in, with references to copies."""
        return {key: self._rewrite_field(fields, key) for key in fields.value if key in fields}

    def _rewrite_field(self, fields: Fields, key: str) -> Any:
        # Kustomize ignores the case of keys, and matches some Unicode letters as ASCII.
        if not (key.isascii() and key.isalnum()):
            raise AgentRejected(f"{fields.prefix}{key}: unknown field")
        name = key.lower()
        if name in ("nameprefix", "namesuffix", "prefix", "suffix"):
            self._build.name_affixes.append(str(fields.value[key]))
        if copy := _LISTS_OF_PATHS.get(name):
            return list(filter(None, (copy(self, entry) for entry in fields.texts(key) if entry)))
        if name in _LISTS_OF_ENTRIES and not isinstance(fields.value[key], str):
            return [self._rewrite(entry) for entry in fields.maps(key)]
        if name in ("path", "env") and fields.text(key):
            return self.copy_file(fields.text(key))
        return self._rewrite(fields.map(key)) if name == "openapi" else fields.value[key]

    def copy_file(self, reference: str) -> str:
        if isinstance(remote := parse_remote(reference), RemoteFile):
            content = self._require_fetched(remote)
            assert isinstance(content, bytes)
            self._files.add_usage(len(content))
            return self._write(f"download-{list(self._fetched).index(remote)}.yaml", content)
        path = self._find(reference)
        # Changes name only the files in `files/`.
        folder = "remote" if self._is_remote else "files"
        return self._write(f"{folder}/{self._files.name(path)}", self._files.read(path))

    def copy_named_file(self, entry: str) -> str:
        key, _, reference = entry.rpartition("=")
        return f"{key or posixpath.basename(reference)}={self.copy_file(reference)}"

    def copy_patch(self, entry: str) -> str:
        return self._write_inline(entry) if _is_inline(entry) else self.copy_file(entry)

    def copy_folder(self, reference: str) -> str:
        if isinstance(location := parse_remote(reference), Location):
            root = self._require_fetched(location)
            assert isinstance(root, Path)
            files = replace(self._files, root=root.resolve())
            path = files.find(files.root, location.path)
        elif _SSH_USER.match(reference):
            raise NotRenderable(
                f"{self._name} has a base that may be an address or a folder. Write "
                "USER@HOST:PATH or ./FOLDER"
            )
        else:
            files, location, path = self._files, self._location, self._find(reference)
        copier = _Copier(self._build, files, location, (*self._chain, path), self._fetched)
        return copier.copy(_read_kustomization(files, path))

    def copy_resource(self, reference: str) -> str:
        remote = parse_remote(reference)
        # Kustomize prefers a local file with that name, except for a web address.
        may_be_file = remote and not reference.lower().startswith(("http://", "https://"))
        if may_be_file and resolve_inside(self._files.root, f"{self._name}/{reference}").is_file():
            return self.copy_file(f"./{reference}")
        if remote and isinstance(omission := self._fetched.get(remote), Omission):
            self._build.omissions += add_inputs([omission], self._copy_folder)
            return ""
        is_folder = isinstance(remote, Location) if remote else self._find(reference).is_dir()
        return self.copy_folder(reference) if is_folder else self.copy_file(reference)

    def _require_fetched(self, remote: Remote) -> Path | bytes:
        if remote not in self._fetched:
            raise _NeedsFetch(remote)
        if isinstance(content := self._fetched[remote], Omission):
            raise NotRenderable(content.reason)
        return content

    def copy_generator(self, entry: str) -> str:
        try:
            return self.copy_plugin(entry)
        except NotRenderable as error:
            is_file = not (_is_inline(entry) or parse_remote(entry)) and self._find(entry).is_file()
            plugin = digest("plugin", self._files.read(self._find(entry)) if is_file else entry)
            self._build.omissions.append(Omission(error.message, plugin=plugin))
            return ""

    def copy_plugin(self, entry: str) -> str:
        if not _is_inline(entry) and self._find(entry).is_dir():
            raise NotRenderable(f"{self._name} has plug-ins in a folder, which isn't supported")
        text = entry if _is_inline(entry) else self._files.read(self._find(entry))
        plugins = []
        for document in load_documents(text, source=f"a plug-in of {self._name}"):
            match document.value:
                case {"apiVersion": "builtin", "kind": str(kind)} if _BUILT_IN_PLUGINS.fullmatch(
                    kind
                ):
                    plugins.append(dump(self._rewrite(Fields(document.value, f"{kind}: "))))
                case _:
                    raise NotRenderable(f"{self._name} needs a plug-in, and plug-ins don't run")
        return self._write_inline("---\n".join(plugins))

    def _add_charts(self, kustomization: Fields) -> Iterator[str]:
        home = kustomization.map("helmGlobals").text("chartHome") or "charts"
        for number, entry in enumerate(kustomization.maps("helmCharts")):
            file = f"chart-{number}.yaml"
            self._build.charts[f"{self._copy_folder}/{file}"] = self._read_release(entry, home)
            yield file

    def _read_release(self, entry: Fields, home: str) -> Release:
        """Translate an entry of `helmCharts` (kustomize's HelmChartInflationGenerator)."""
        entry.reject_unsupported("nameTemplate", "devel")
        name, repository, version = map(entry.text, ("name", "repo", "version"))
        if repository and version:
            home = f"{home}/{name}-{version}"
        local = replace(self._location, path=posixpath.join(self._name, home, name))
        is_local = not repository or resolve_inside(self._files.root, local.path).is_dir()
        values: list[Location | Mapping[str, Any]] = []
        inline, mode = entry.map("valuesInline").value, entry.text("valuesMerge")
        if entry.text("valuesFile") and not (inline and mode == "replace"):
            values.append(self._locate(entry.text("valuesFile")))
        elif inline and mode == "merge":
            raise NotRenderable(f"{entry.prefix}valuesMerge: merge needs a valuesFile here")
        values.insert(0 if mode == "merge" else len(values), inline)
        tests = "test" if entry.flag("skipTests") else None
        return Release(
            chart=local if is_local else RemoteChart(repository, name, version),
            name=entry.text("releaseName") or "release-name",
            namespace=entry.text("namespace"),
            values=(*values, *map(self._locate, entry.texts("additionalValuesFiles"))),
            includes_crds=entry.flag("includeCRDs"),
            skipped_hooks="" if entry.flag("skipHooks") else tests,
            capabilities=entry.pick("kubeVersion", "apiVersions"),
        )

    def _locate(self, reference: str) -> Location:
        return replace(self._location, path=self._files.name(self._find(reference)))

    def _find(self, reference: str) -> Path:
        if parse_remote(reference):
            raise NotRenderable(f"{self._name} has an address where only a local file is supported")
        return self._files.find(self._folder, reference)

    def _write_inline(self, text: str) -> str:
        return self._write(f"inline-{len(self._build.files)}.yaml", text.encode())

    def _write(self, name: str, content: bytes) -> str:
        self._build.files[f"{self._copy_folder}/{name}"] = content
        return name


def _is_inline(entry: str) -> bool:
    return "\n" in entry or entry.startswith("{")


_LISTS_OF_PATHS: Mapping[str, Callable[[_Copier, str], str]] = {
    "resources": _Copier.copy_resource,
    "bases": _Copier.copy_resource,
    "components": _Copier.copy_folder,
    "crds": _Copier.copy_file,
    "configurations": _Copier.copy_file,
    "envs": _Copier.copy_file,
    "files": _Copier.copy_named_file,
    "patchesstrategicmerge": _Copier.copy_patch,
    "paths": _Copier.copy_patch,
    "generators": _Copier.copy_generator,
    "transformers": _Copier.copy_plugin,
    "validators": _Copier.copy_plugin,
}
"""Each method returns the new entry, or "" to leave it out."""
_LISTS_OF_ENTRIES = frozenset(
    {"patches", "patchesjson6902", "replacements", "configmapgenerator", "secretgenerator"}
)
