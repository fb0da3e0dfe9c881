"""Separate a chart's `crds/` directory from its templates in the output of `helm template`.

Helm doesn't upgrade or delete the objects of `crds/`, but only a comment marks them in its output:

    ---
    # Source: web/crds/lamps.yaml
    kind: CustomResourceDefinition

The format is that of `renderResources` in pkg/action/action.go (Helm 3.19.0).
"""

import re
from itertools import takewhile

_FILE_START = "---\n# Source: "
_IN_CRDS_DIRECTORY = re.compile(r"---\n# Source: [^/\n]+/(?:charts/[^/\n]+/)*crds/")


def split_crds_directory(text: str) -> tuple[str, str]:
    """Split helm's output into two YAML streams: the templates, and `crds/`."""
    templates = []
    crds = []
    for file in _split_files(text):
        if _IN_CRDS_DIRECTORY.match(file):
            crds.append(file)
        else:
            templates.append(file)
    return "".join(templates), "".join(crds)


def correct_source_comments(text: str, templates: str | None = None) -> str:
    """Disable the `# Source:` comments that would assign an object to the wrong directory.

    A chart's own files can contain such comments, and Helm copies them to its output. For example,
    a file in `crds/` may have the line `# Source: web/templates/crd.yaml`. Helm prints all of
    `crds/` first, so a comment's position shows whether it's wrong.

    Args:
        text: The output of `helm template --include-crds`.
        templates: The output without `--include-crds`. If files in `crds/` have their own
            `# Source:` comments, this is needed to find where the templates start.
    """
    preamble, *files = _split_files(text)
    if templates is None:
        crd_count = len(list(takewhile(_IN_CRDS_DIRECTORY.match, files)))
    else:
        _, *template_files = _split_files(templates)
        crd_count = max(len(files) - len(template_files), 0)
        files = files[:crd_count] + template_files

    for index, file in enumerate(files):
        is_in_crds = index < crd_count
        if bool(_IN_CRDS_DIRECTORY.match(file)) != is_in_crds:
            files[index] = file.replace("# Source: ", "# ", 1)
    return preamble + "".join(files)


def _split_files(text: str) -> list[str]:
    r"""Return the text before the first file, followed by each file with its comment.

    >>> _split_files("---\n# Source: a\nx: 1\n---\n# Source: b\n")
    ['', '---\n# Source: a\nx: 1\n', '---\n# Source: b\n']
    """
    # Match only at the start of a line, and then give each chunk its final newline back.
    *chunks, last_chunk = f"\n{text}".split(f"\n{_FILE_START}")
    preamble, *files = [f"{chunk}\n" for chunk in chunks] + [last_chunk]
    return [preamble.removeprefix("\n"), *(_FILE_START + file for file in files)]
