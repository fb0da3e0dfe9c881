"""Label guessed targets by what was rendered, because their environments are only guesses.

    apps/web/overlays/prod              web in `overlays/prod`
    charts/web with values-prod.yaml    web with `values-prod.yaml`
    charts/web with eu/values.yaml      web with `eu/values.yaml`

Only reports show these labels. Policies, `--deployment` and JSON keep the derived names.
"""

import posixpath
from collections import defaultdict
from collections.abc import Sequence, Set

from foretell.discovery.target import DiscoveredTarget
from foretell.frozen import replace
from foretell.model.names import DEFAULTS_DESTINATION, TargetNames


def label_targets(targets: Sequence[DiscoveredTarget]) -> list[DiscoveredTarget]:
    """Return the targets in order, each with a label that is unambiguous within its application."""
    by_application = defaultdict[str, list[DiscoveredTarget]](list)
    for target in targets:
        by_application[_get_names(target).application].append(target)

    labeled = []
    for target in targets:
        siblings = by_application[_get_names(target).application]
        labeled.append(replace(target, report_names=_add_label(target, siblings)))
    return labeled


def _get_names(target: DiscoveredTarget) -> TargetNames:
    return target.report_names or TargetNames(target.deployment, target.resource)


def _add_label(target: DiscoveredTarget, siblings: Sequence[DiscoveredTarget]) -> TargetNames:
    names = _get_names(target)
    others = [other for other in siblings if other.names != target.names]
    if target.files:
        return replace(names, rendered_values=_name_values_files(target, others))

    paths = {other.path for other in others}
    if target.is_beside_values_files and paths == {target.path}:
        return replace(names, rendered_values=DEFAULTS_DESTINATION)

    label = find_distinct_end(target.path or ".", paths, min_segments=2)
    if target.exclude and target.path in paths:  # `web-dev.yaml` and `web-prod.yaml` divide it
        label += f" ({names.destination or target.environment})"
    return replace(names, rendered_path=label)


def _name_values_files(target: DiscoveredTarget, others: Sequence[DiscoveredTarget]) -> str:
    """Name a release by its last file, or by all of them if another one ends with that too."""
    last = target.files[-1:]
    is_unique = all(other.files == target.files or other.files[-1:] != last for other in others)
    all_files = {file for release in (target, *others) for file in release.files}
    all_files.add(posixpath.join(target.path, "values.yaml"))

    shown = last if is_unique else target.files
    return " + ".join(find_distinct_end(file, all_files, min_segments=1) for file in shown)


def find_distinct_end(path: str, others: Set[str], *, min_segments: int) -> str:
    """Return the shortest end of a path with which no other path ends.

    >>> find_distinct_end("web/eu/values.yaml", {"web/us/values.yaml"}, min_segments=1)
    'eu/values.yaml'
    """
    segments = path.split("/")
    for length in range(min_segments, len(segments)):
        end = "/".join(segments[-length:])
        if not any(other != path and f"/{other}".endswith(f"/{end}") for other in others):
            return end
    return path
