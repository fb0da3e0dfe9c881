"""Search the packed dependencies of a chart, such as `charts/sync-1.0.0.tgz`."""

from foretell.discovery.scan.references import may_render_deployer
from foretell.kubernetes.file_search import read_input_text
from foretell.kubernetes.sources.files.both_revisions import RepositoryFiles
from foretell.text.paths import join


def has_packed_deployer(files: RepositoryFiles, chart: str) -> bool:
    """Return whether a packed dependency may render a Flux or Argo CD object in any revision."""
    archives = [path for path in files.list_files(join(chart, "charts")) if path.endswith(".tgz")]
    return any(
        may_render_deployer(read_input_text(revision.root, path))
        for path in archives
        for revision in files.revisions
    )
