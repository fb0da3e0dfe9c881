"""Read the files of an Application's source, whether it's in git or a packed chart."""

import posixpath
from collections.abc import Mapping
from dataclasses import dataclass, field

from foretell.errors import AgentRejected
from foretell.kubernetes.argocd.environment import UNKNOWN_REVISION
from foretell.kubernetes.argocd.steps import StepContext
from foretell.kubernetes.helm.archives import read_chart_files
from foretell.kubernetes.sources.directories import RepositoryReader
from foretell.kubernetes.sources.specs import GitPath, RemoteChart


@dataclass(frozen=True, slots=True)
class GitSourceFiles:
    """A directory in a git checkout."""

    location: GitPath
    reader: RepositoryReader

    @property
    def revision(self) -> str:
        """Return the value of `$ARGOCD_APP_REVISION`."""
        # Only the planned checkout records reads. Any other checkout is named after its commit.
        return UNKNOWN_REVISION if self.reader.reads else self.reader.root.name

    def read_optional(self, name: str) -> bytes | None:
        """Return the content of a file, or None if it doesn't exist."""
        path = self.reader.find(posixpath.join(self.location.path, name))
        return self.reader.read(path) if path.is_file() else None


@dataclass(frozen=True, slots=True)
class ChartSourceFiles:
    """The archive of a chart from a chart repository or registry."""

    location: RemoteChart
    contents: Mapping[str, bytes] = field(repr=False)

    @property
    def revision(self) -> str:
        """Return the value of `$ARGOCD_APP_REVISION`."""
        return self.location.version

    def read_optional(self, name: str) -> bytes | None:
        """Return the content of a file, or None if it doesn't exist."""
        return self.contents.get(name)


ArgoSourceFiles = GitSourceFiles | ChartSourceFiles


def open_files(context: StepContext, location: GitPath | RemoteChart) -> ArgoSourceFiles:
    """Open the directory or chart. Raises AgentRejected if the directory doesn't exist."""
    if isinstance(location, RemoteChart):
        return ChartSourceFiles(location, read_chart_files(context.require(location)))

    reader = context.open_repository(location)
    if not reader.resolve(reader.root, location.path).is_dir():
        raise AgentRejected(f"{location.path}: app path is not a directory")
    return GitSourceFiles(location, reader)
