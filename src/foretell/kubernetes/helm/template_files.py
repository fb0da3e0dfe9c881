"""Find the template that renders each object of a chart."""

from collections import defaultdict
from collections.abc import Mapping

from foretell.kubernetes.helm.chart import Chart
from foretell.system.tree import safe_join
from foretell.text.yaml import load_documents

_SOURCE_COMMENT = "# Source: "

TemplateFiles = Mapping[tuple[str, str], str]
"""Maps an object's (kind, name) to the path of the template that renders it."""


def find_template_files(text: str, chart: Chart, directory: str) -> TemplateFiles:
    """Return the template of each object in helm's output, if it is a file in `directory`.

    Leaves out the templates of packed and pulled dependencies, and the objects whose kind and name
    occur in several templates.
    """
    assert chart.root is not None, "the chart is in a repository"
    lines = text.split("\n")
    templates = defaultdict[tuple[str, str], set[str]](set)
    for document in load_documents(text, source=f"the output of chart {chart.name}"):
        # A document begins with `---`. Helm's comment is on the next line.
        comment = lines[document.line] if document.line < len(lines) else ""
        if not comment.startswith(_SOURCE_COMMENT):
            continue
        match document.value:
            case {"kind": str(kind), "metadata": {"name": str(name)}}:
                # In `# Source: web/templates/a.yaml`, `web` is the chart's name, not its directory.
                _, _, path_in_chart = comment.removeprefix(_SOURCE_COMMENT).partition("/")
                templates[kind, name].add(f"{directory}/{path_in_chart}")
            case _:
                pass

    return {
        key: path
        for key, (path, *others) in templates.items()
        if not others and safe_join(chart.root, path).is_file()
    }
