"""Find the manifests in a directory that has no kustomization.

The rules depend on the tool. Flux reads only YAML, and fails on a file without objects. For
`kubectl apply`, JSON counts too, and files without objects are skipped.

For Flux, this mirrors `scanManifests` in kustomize_generator.go (fluxcd/pkg/kustomize 1.35.7).
"""

from dataclasses import dataclass, field
from enum import Enum, auto
from fnmatch import fnmatchcase
from pathlib import Path

from foretell.errors import AmbiguousYaml, InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.kubernetes.inputs import GIT_CRYPT_HEADER
from foretell.kubernetes.sources.files.directories import RepositoryReader, is_chart
from foretell.kubernetes.sources.objects import parse_objects
from foretell.kubernetes.sources.problems import FluxCheck, RenderProblem
from foretell.kubernetes.sources.specs import Directory
from foretell.model.file_formats import find_file_format
from foretell.reasons import Reason
from foretell.text.decoding import decode_file
from foretell.text.nested import get_field, get_map
from foretell.text.yaml import LoadedDocument, load_plain_documents

_KUSTOMIZE_ANNOTATIONS = ("config.kubernetes.io/", "config.k8s.io/")


class ManifestScan(Frozen):
    """The result of a scan.

    Attributes:
        resources: The manifest files, and the subdirectories that have a kustomization.
        needs_kustomize: Kustomize may change an object in those files. Flux runs kustomize even on
            plain manifests, and a plan skips that only if it's safe.
    """

    resources: list[Path]
    needs_kustomize: bool


def scan_manifests(reader: RepositoryReader, path: Path, source: Directory) -> ManifestScan:
    """Search a directory recursively, or accept a single file. Adds to `reader.problems`."""
    if not path.is_dir():
        return ManifestScan([path], needs_kustomize=False)
    scanner = _Scanner(reader, source)
    scanner.add_directory(path, Path())
    return ManifestScan(scanner.resources, scanner.needs_kustomize)


class _EntryType(Enum):
    FILE = auto()
    KUSTOMIZATION = auto()
    DIRECTORY = auto()
    SEPARATE_SOURCE = auto()
    INVISIBLE = auto()


@dataclass(slots=True)
class _Scanner:
    """Collects a `ManifestScan`. A `subpath` is relative to the scanned directory."""

    reader: RepositoryReader
    source: Directory
    resources: list[Path] = field(default_factory=list)
    needs_kustomize: bool = False

    def add_directory(self, directory: Path, directory_subpath: Path) -> None:
        is_flux = self.reader.is_flux
        paths = sorted(directory.iterdir())
        if not paths and self.reader.deploys_submodules:
            self.reader.record_submodule(directory)

        for path in paths:
            subpath = directory_subpath / path.name
            if path.name == ".git" or _matches_any(subpath, self.source.exclude):
                self.reader.record_exclusion(path)
                continue

            match self._classify_for_flux(path) if is_flux else self._classify_for_kubectl(path):
                case _EntryType.INVISIBLE:
                    pass
                case _EntryType.FILE if is_flux:
                    self._add_flux_file(path)
                case _EntryType.FILE:
                    self._add_kubectl_file(path)
                case _EntryType.KUSTOMIZATION:
                    self.resources.append(path)
                case _EntryType.DIRECTORY:
                    self.add_directory(path, subpath)
                case _EntryType.SEPARATE_SOURCE:
                    name = self.reader.relative_path(path)
                    problem = RenderProblem(f"{name} is a chart or a link: plan it separately")
                    self.reader.record_build_problem(problem, path)

    def _classify_for_flux(self, path: Path) -> _EntryType:
        if path.is_symlink():  # Flux's artifact has no links
            return _EntryType.INVISIBLE
        if not path.is_dir():
            return _EntryType.FILE
        if self.reader.find_kustomization(path):
            return _EntryType.KUSTOMIZATION
        return _EntryType.DIRECTORY

    def _classify_for_kubectl(self, path: Path) -> _EntryType:
        """Raises AgentRejected for a link that is broken, or that leaves the checkout."""
        if path.is_symlink():
            self.reader.resolve(path.parent, path.name)
        if not path.is_dir():
            return _EntryType.FILE
        if self.reader.find_kustomization(path):
            return _EntryType.KUSTOMIZATION
        if path.is_symlink() or is_chart(path):
            return _EntryType.SEPARATE_SOURCE
        return _EntryType.DIRECTORY

    def _add_kubectl_file(self, path: Path) -> None:
        """Add a file if it has objects for `kubectl apply`.

        A file that is unreadable or needs another renderer is recorded as a problem. It doesn't
        raise an error, because kubectl still applies the other files.
        """
        file_format = find_file_format(path.name)
        if file_format and path.suffix == file_format.suffix:
            self.reader.record_build_problem(
                RenderProblem(f"{self.reader.relative_path(path)} needs {file_format.name}"),
                path.parent,
            )
        if not path.name.endswith((".yaml", ".yml", ".json")):
            return

        # Don't record the file as an input of the render: it's one only if it has manifests.
        content = replace(self.reader, reads=None).read_stored(path)
        name = self.reader.relative_path(path)
        is_standalone = not self.source.is_customized
        if self.reader.skip_pointer(path, content, is_standalone=is_standalone):
            return
        if content.startswith(GIT_CRYPT_HEADER):
            problem = RenderProblem(f"{name} is encrypted with git-crypt", Reason.ENCRYPTED)
            self.reader.skip_file(problem, path, content, is_standalone=is_standalone)
            return

        try:
            documents = self._parse(path, content)
            if any(map(_is_object, documents)):
                if not all(map(_has_identity, documents)):
                    parse_objects(decode_file(content, name), name)  # it names the error
                self.resources.append(path)
        except AmbiguousYaml as error:
            problem = RenderProblem.from_error(error)
            self.reader.skip_file(problem, path, content, is_standalone=is_standalone)
        except InvalidRequest as error:
            problem = RenderProblem(error.message, is_error=True)
            self.reader.skip_file(problem, path, content, is_standalone=is_standalone)

    def _add_flux_file(self, path: Path) -> None:
        """Add a file if Flux finds objects in it, or record a problem if Flux refuses it."""
        if not path.name.endswith((".yaml", ".yml")):
            return
        if not self.reader.exists(path.parent, path.name):
            self.reader.record_exclusion(path)
            return

        content = self.reader.read_stored(path)
        if self.reader.skip_pointer(path, content, is_standalone=True):
            return

        try:
            documents = self._parse(path, content)
        except AmbiguousYaml as error:
            self.reader.skip_file(
                RenderProblem.from_error(error), path, content, is_standalone=True
            )
            return

        self.needs_kustomize |= any(map(may_change_in_kustomize, documents))
        if any(map(_is_object, documents)):
            self.resources.append(path)
        elif documents:  # for example, a Helm values file
            name = self.reader.relative_path(path)
            message = (
                f"failed to decode Kubernetes YAML from {name}: missing kind. "
                "Add a kustomization.yaml without it, or list it in .sourceignore"
            )
            problem = RenderProblem(
                message, is_error=True, lacks_objects=False, file=name, cause=FluxCheck.FILES
            )
            self.reader.problems.append(problem)

    def _parse(self, path: Path, content: bytes) -> list[LoadedDocument]:
        documents = load_plain_documents(content, source=self.reader.relative_path(path))
        return [document for document in documents if document.value != {}]


def _is_object(document: LoadedDocument) -> bool:
    """Return whether the document is meant as a Kubernetes object."""
    return isinstance(document.value, dict) and bool(document.value.keys() & {"apiVersion", "kind"})


def _has_identity(document: LoadedDocument) -> bool:
    fields = ("apiVersion",), ("kind",), ("metadata", "name")
    return all(isinstance(get_field(document.value, *path), str) for path in fields)


def may_change_in_kustomize(document: LoadedDocument) -> bool:
    """Return whether `kustomize build` may change an object, even without any patches.

    Kustomize parses some YAML differently (`no` is text), unpacks lists, converts annotation values
    to text, and acts on its own annotations, such as `config.kubernetes.io/local-config`.
    See `inlineAnyEmbeddedLists` and `DropLocalNodes` in resource/factory.go (Kustomize 5.8.1).
    """
    annotations = get_map(document.value, "metadata", "annotations")
    return (
        not document.is_portable
        or "items" in get_map(document.value)
        or not all(isinstance(value, str) for value in annotations.values())
        or any(domain in key for key in annotations for domain in _KUSTOMIZE_ANNOTATIONS)
    )


def _matches_any(subpath: Path, patterns: tuple[str, ...]) -> bool:
    return any(fnmatchcase(subpath.as_posix(), pattern) for pattern in patterns)
