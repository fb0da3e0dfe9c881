"""Label guessed targets by what was rendered, because their environments are only guesses.

    apps/web/overlays/prod              in `overlays/prod`
    charts/web with values-prod.yaml    with `values-prod.yaml`

A label is the shortest end of its path that tells it from all others.

A listed path gets a label too if neither its cluster nor the names of its objects identify it.

Only reports show these labels. Policies, `--deployment` and JSON keep the derived names.
"""

import posixpath
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence

from foretell.discovery.scan.layout import RepositoryLayout
from foretell.discovery.target import DiscoveredTarget, Tool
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


def label_listed_variants(
    targets: Sequence[DiscoveredTarget], layout: RepositoryLayout
) -> list[DiscoveredTarget]:
    """Label the listed paths that are variants of each other in one cluster.

    Those are paths with the same names, such as `site/overlays/*`, and overlays of one base that
    are in one directory, such as `tenants/*`. Call it before clashing names are resolved.
    """

    def list_traits(target: DiscoveredTarget) -> Iterator[tuple[object, ...]]:
        if not (target.is_listed and target.cluster):
            return
        yield target.names
        if target.tool is Tool.KUSTOMIZE:
            for part in layout.list_parts(target.path):
                if part in layout.kustomizations and part not in layout.components:
                    yield target.cluster, posixpath.dirname(target.path), "base", part

    traits = [list(list_traits(target)) for target in targets]
    paths_by_trait = defaultdict[tuple[object, ...], set[tuple[int, str]]](set)
    for target, own_traits in zip(targets, traits, strict=True):
        for trait in own_traits:
            paths_by_trait[trait].add((target.revision, target.path))

    # Two paths must be in one revision, because a path that a change renames has no variant.
    shared = set()
    for trait, paths in paths_by_trait.items():
        if len({revision for revision, _ in paths}) < len(paths):
            shared.add(trait)
    labels = find_distinct_ends((target.path or "." for target in targets), min_segments=2)

    labeled = []
    for target, own_traits in zip(targets, traits, strict=True):
        names = target.report_names
        if names and not shared.isdisjoint(own_traits):
            names = replace(names, rendered_path=labels[target.path or "."])
        labeled.append(replace(target, report_names=names))
    return labeled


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
