"""Find the manifests in a directory that has no kustomization.

The rules depend on the tool. Flux (the reader has an `artifact`) reads only YAML, and fails on a
file without objects. For `kubectl apply`, JSON counts too, and files without objects are skipped.

For Flux, this mirrors `scanManifests` in kustomize_generator.go (fluxcd/pkg/kustomize 1.35.7).
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from pathlib import Path

from foretell.errors import AmbiguousYaml, InvalidRequest
from foretell.kubernetes.inputs import GIT_CRYPT_HEADER
from foretell.kubernetes.sources.directories import RepositoryReader, is_chart
from foretell.kubernetes.sources.problems import FluxCheck, RenderProblem
from foretell.kubernetes.sources.specs import Directory
from foretell.model.file_formats import find_file_format
from foretell.reasons import Reason
from foretell.text.nested import get_map
from foretell.text.yaml import LoadedDocument, load_plain_documents

_KUSTOMIZE_ANNOTATIONS = ("config.kubernetes.io/", "config.k8s.io/")


@dataclass(frozen=True, slots=True)
class ManifestScan:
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
    scanner = _Scanner(reader, source)
    resources = list(scanner.search(path, Path())) if path.is_dir() else [path]
    return ManifestScan(resources, scanner.needs_kustomize)


@dataclass(slots=True)
class _Scanner:
    reader: RepositoryReader
    source: Directory
    needs_kustomize: bool = False

    def search(self, base: Path, subdirectory: Path) -> Iterator[Path]:
        is_flux = self.reader.artifact is not None
        paths = sorted((base / subdirectory).iterdir())
        if not paths and self.reader.deploys_submodules:
            self.reader.record_submodule(base / subdirectory)

        for path in paths:
            name = subdirectory / path.name
            if path.name == ".git" or _matches_any(name, self.source.exclude):
                self.reader.record_exclusion(path)
                continue
            if path.is_symlink():
                if is_flux:  # Flux's artifact has no links
                    continue
                self.reader.resolve(
                    path.parent, path.name
                )  # raises if it's broken or leads outside

            if not path.is_dir():
                has_objects = self._scan_flux_file(path) if is_flux else self._scan_file(path)
                if has_objects:
                    yield path
            elif self.reader.find_kustomization(path):
                yield path
            elif not is_flux and (path.is_symlink() or is_chart(path)):
                reason = (
                    f"{self.reader.relative_path(path)} is a chart or a link: plan it separately"
                )
                self.reader.record_problem(RenderProblem(reason), path)
            else:
                yield from self.search(base, name)

    def _scan_file(self, path: Path) -> bool:
        """Return whether a file has objects for `kubectl apply`.

        A file that is unreadable or needs another renderer is recorded as a problem. It doesn't
        raise an error, because kubectl still applies the other files.
        """
        file_format = find_file_format(path.name)
        if file_format and path.suffix == file_format.suffix:
            self.reader.record_problem(
                RenderProblem(f"{self.reader.relative_path(path)} needs {file_format.name}"),
                path.parent,
            )
        if not path.name.endswith((".yaml", ".yml", ".json")):
            return False

        # Don't record the file as an input of the render: it's one only if it has manifests.
        content = replace(self.reader, reads=None).read(path)
        name = self.reader.relative_path(path)
        try:
            if not content.startswith(GIT_CRYPT_HEADER):
                return any(map(_is_object, self._parse(path, content)))
            problem = RenderProblem(f"{name} is encrypted with git-crypt", Reason.ENCRYPTED)
        except AmbiguousYaml as error:
            problem = RenderProblem.from_error(error)
        except InvalidRequest as error:
            problem = RenderProblem(error.message, is_error=True)

        is_standalone = not problem.is_error and not self.source.overrides
        self.reader.skip_file(problem, path, content, is_standalone=is_standalone)
        return False

    def _scan_flux_file(self, path: Path) -> bool:
        """Return whether Flux finds objects in the file. Records a problem if Flux refuses it."""
        if not path.name.endswith((".yaml", ".yml")):
            return False
        if not self.reader.exists(path.parent, path.name):
            self.reader.record_exclusion(path)
            return False

        content = self.reader.read(path)
        try:
            documents = self._parse(path, content)
        except AmbiguousYaml as error:
            self.reader.skip_file(
                RenderProblem.from_error(error), path, content, is_standalone=True
            )
            return False

        self.needs_kustomize |= any(map(may_change_in_kustomize, documents))
        has_objects = any(map(_is_object, documents))
        if documents and not has_objects:  # for example, a Helm values file
            name = self.reader.relative_path(path)
            reason = (
                f"failed to decode Kubernetes YAML from {name}: missing kind. "
                "Add a kustomization.yaml without it, or list it in .sourceignore"
            )
            problem = RenderProblem(
                reason, is_error=True, lacks_objects=False, cause=FluxCheck.FILES
            )
            self.reader.problems.append(problem)
        return has_objects

    def _parse(self, path: Path, content: bytes) -> list[LoadedDocument]:
        documents = load_plain_documents(content, source=self.reader.relative_path(path))
        return [document for document in documents if document.value != {}]


def _is_object(document: LoadedDocument) -> bool:
    """Return whether the document is meant as a Kubernetes object."""
    return isinstance(document.value, dict) and bool(document.value.keys() & {"apiVersion", "kind"})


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


def _matches_any(name: Path, patterns: tuple[str, ...]) -> bool:
    return any(fnmatchcase(name.as_posix(), pattern) for pattern in patterns)
