"""Split a chart into its default values and its other files, to compare them separately.

Helm's merge of a release's values with the defaults has rules for nulls, globals, `import-values`
and disabled dependencies, and they differ between its versions. So Foretell doesn't imitate it. The
*probe* is a copy of the chart with only the files that take part in that merge, and one template
that prints a hash of the result.
"""

from collections.abc import Iterable, Mapping

from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.helm.chart_info import ChartFiles
from foretell.kubernetes.helm.files.archives import pack_chart, read_loaded_files
from foretell.kubernetes.helm.files.data_files import select_readable_files
from foretell.kubernetes.helm.files.metadata import METADATA_FILES, find_chart_directory
from foretell.kubernetes.helm.files.values_schema import SCHEMA_FILE
from foretell.model.digest import digest

_DEFAULTS = "values.yaml"
_PROBE_TEMPLATE = b"values: {{ mustToJson .Values | sha256sum | quote }}\n"


class ChartParts(Frozen):
    """A chart with its dependencies. No digest covers values.yaml, which `.Files` can't read.

    Attributes:
        probe: A packed chart that renders the same text if, and only if, `.Values` is the same.
        code_digest: Covers the files that helm parses.
        data_digest: Covers the files that helm only offers to the templates.
        read_data_digest: Covers those of them that a template may read.
    """

    probe: NoRepr[bytes]
    code_digest: str
    data_digest: str
    read_data_digest: str


def split_chart(chart: ChartFiles) -> ChartParts:
    """Read a directory or a packed chart. Raises AgentRejected if it's invalid or too large."""
    files = read_loaded_files(chart.path)
    names = {file: file.removeprefix(find_chart_directory(file)) for file in files}
    merged = {file: files[file] for file in sorted(files) if names[file] in METADATA_FILES}
    others = {file for file in files if names[file] != _DEFAULTS}
    data = {file for file in others if not _is_code(names[file])}

    return ChartParts(
        probe=pack_chart({**merged, "templates/values.yaml": _PROBE_TEMPLATE}),
        code_digest=_digest_files(others - data, files),
        data_digest=_digest_files(data, files),
        read_data_digest=_digest_files(select_readable_files(data, files), files),
    )


def _is_code(name: str) -> bool:
    return name in (*METADATA_FILES, SCHEMA_FILE) or name.startswith(("templates/", "crds/"))


def _digest_files(paths: Iterable[str], files: Mapping[str, bytes]) -> str:
    return digest("files", {path: files[path] for path in paths})
