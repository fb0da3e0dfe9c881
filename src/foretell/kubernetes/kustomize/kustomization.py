"""Read a kustomization.yaml, and resolve the paths in it."""

from pathlib import Path

from foretell.errors import AgentRejected, NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.files.directories import KUSTOMIZATION_FILES, RepositoryReader
from foretell.kubernetes.sources.remotes import parse_remote
from foretell.kubernetes.sources.specs import GitPath

MAX_DEPTH = 40
"""The limit for nested kustomizations."""


def read_kustomization(reader: RepositoryReader, directory: Path) -> Fields:
    """Parse the kustomization of a directory. Raises AgentRejected if it has none."""
    file = reader.find_kustomization(directory)
    if file is None:
        reader.reject_submodule(directory / KUSTOMIZATION_FILES[0])
        raise AgentRejected(
            f"{reader.relative_path(directory)} has no kustomization.yaml: check the path"
        )
    return Fields.parse(reader.read_document(file).text, reader.relative_path(file))


class KustomizationDirectory:
    """The directory of a kustomization, in the planned repository or in that of a remote base.

    Attributes:
        path: Its absolute path on disk.
        name: Its path in the repository, such as `apps/prod`.
        repository: The repository's URL and revision. Its own `path` is irrelevant.
    """

    def __init__(self, reader: RepositoryReader, repository: GitPath, path: Path) -> None:
        self.reader = reader
        self.repository = repository
        self.path = path
        self.name = reader.relative_path(path)

    @property
    def is_built_by_flux(self) -> bool:
        """Whether it's in the artifact of a Flux source. A remote base never is."""
        return self.reader.artifact is not None

    def resolve(self, reference: str) -> Path:
        """Return the real path for a relative one, which must exist in the repository."""
        if parse_remote(reference):
            raise NotRenderable(f"{self.name} has a URL where only a local file is supported")
        return self.reader.resolve(self.path, reference)

    def to_git_path(self, reference: str) -> GitPath:
        return replace(self.repository, path=self.reader.relative_path(self.resolve(reference)))


def is_inline(entry: str) -> bool:
    """Return whether a kustomization entry is YAML content, and not a path."""
    return "\n" in entry or entry.startswith("{")
