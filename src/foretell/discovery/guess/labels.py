"""Label guessed targets by what was rendered, because their environments are only guesses.

    apps/web/overlays/prod              in `overlays/prod`
    charts/web with values-prod.yaml    with `values-prod.yaml`

A label is the shortest end of its path that tells it from all others.

Only reports show these labels. Policies, `--deployment` and JSON keep the derived names.
"""

import posixpath
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence

from foretell.discovery.target import DiscoveredTarget
from foretell.frozen import replace
from foretell.model.names import TargetNames


def label_targets(targets: Sequence[DiscoveredTarget]) -> list[DiscoveredTarget]:
    """Return the targets in order, each with its label."""
    path_labels = find_distinct_ends((target.path or "." for target in targets), min_segments=2)
    files = {file for target in targets for file in target.files}
    files.update(posixpath.join(target.path, "values.yaml") for target in targets)
    file_labels = find_distinct_ends(files, min_segments=1)

    names_by_path = defaultdict[str, set[object]](set)
    lists_by_last_file = defaultdict[str, set[tuple[str, ...]]](set)
    for target in targets:
        names_by_path[target.path].add(target.names)
        if target.files:
            lists_by_last_file[target.files[-1]].add(target.files)

    def add_label(target: DiscoveredTarget) -> TargetNames:
        names = target.report_names or TargetNames(target.deployment, target.resource)
        if target.files:
            is_unique = len(lists_by_last_file[target.files[-1]]) == 1
            shown = target.files[-1:] if is_unique else target.files
            return replace(names, rendered_values=" + ".join(file_labels[file] for file in shown))

        label = path_labels[target.path or "."]
        # `web-dev.yaml` and `web-prod.yaml` divide one directory.
        if target.exclude and len(names_by_path[target.path]) > 1:
            label += f" ({names.destination or target.environment})"
        return replace(names, rendered_path=label)

    return [replace(target, report_names=add_label(target)) for target in targets]


def find_distinct_ends(paths: Iterable[str], *, min_segments: int) -> dict[str, str]:
    """Map each path to its shortest end with which no other path ends.

    >>> find_distinct_ends(["web/eu/values.yaml", "web/us/values.yaml"], min_segments=1)
    {'web/eu/values.yaml': 'eu/values.yaml', 'web/us/values.yaml': 'us/values.yaml'}
    """

    def list_ends(path: str) -> Iterator[str]:
        segments = path.split("/")
        return ("/".join(segments[-length:]) for length in range(min_segments, len(segments) + 1))

    distinct = dict.fromkeys(paths)
    counts = Counter(end for path in distinct for end in list_ends(path))
    return {
        path: next((end for end in list_ends(path) if counts[end] == 1), path) for path in distinct
    }
