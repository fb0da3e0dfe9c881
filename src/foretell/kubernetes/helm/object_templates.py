"""Find the template that renders each object of a chart."""

from collections import defaultdict
from collections.abc import Mapping

from foretell.kubernetes.helm.chart import Chart
from foretell.system.tree import safe_join
from foretell.text.nested import get_field, get_map, get_maps
from foretell.text.yaml import load_documents

_SOURCE_COMMENT = "# Source: "

ManifestKey = tuple[str, str, str]
"""An object's kind, namespace and name. A part that the manifest lacks is ""."""


def find_template_files(text: str, chart: Chart, directory: str) -> Mapping[ManifestKey, str]:
    """Return the template of each object in helm's output, if it is a file in `directory`.

    Leaves out the templates of packed and pulled dependencies, and the objects that several
    templates define.
    """
    assert chart.root is not None, "the chart is in a repository"
    lines = text.split("\n")
    templates = defaultdict[ManifestKey, set[str]](set)
    for document in load_documents(text, source=f"the output of chart {chart.name}"):
        # A document begins with `---`. Helm's comment is on the next line.
        comment = lines[document.line] if document.line < len(lines) else ""
        if not comment.startswith(_SOURCE_COMMENT):
            continue

        # In `# Source: web/templates/a.yaml`, `web` is the chart's name, not its directory.
        _, _, path_in_chart = comment.removeprefix(_SOURCE_COMMENT).partition("/")
        for manifest in get_maps(document.value, "items") or [document.value]:
            templates[identify_manifest(manifest)].add(f"{directory}/{path_in_chart}")

    return {
        key: path
        for key, (path, *others) in templates.items()
        if not others and safe_join(chart.root, path).is_file()
    }


def identify_manifest(manifest: object) -> ManifestKey:
    """Return the key of an object, whose name may be a `generateName`."""
    metadata = get_map(manifest, "metadata")
    name = metadata.get("name") or metadata.get("generateName") or ""
    return str(get_field(manifest, "kind")), str(metadata.get("namespace") or ""), str(name)
