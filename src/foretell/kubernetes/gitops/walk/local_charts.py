"""Prove without building a directory that its HelmReleases deploy only unchanged charts.

    Kustomization/shop -> apps/shop         has a HelmRelease with `chart: ./charts/web`
    └── HelmRelease/shop -> charts/web

Finding the HelmRelease takes a run of kustomize for each such directory, only to learn that
`charts/web` is unchanged. Instead, the directory's inputs *cover* its releases: they include every
chart that it names. It can then be skipped, and a word search for the chart's objects finds it.

That's only valid if a release consists of nothing but the directory's text and its chart. In any
other case the inputs stay as they are, and `may_deploy_files` selects the directory.
"""

import re
from collections.abc import Iterable, Mapping
from functools import partial

from foretell.kubernetes.gitops.walk.word_search import list_named_charts, may_have_flux_objects
from foretell.kubernetes.helm.inputs import find_chart_inputs
from foretell.kubernetes.inputs import InputFinder, Inputs, TokenIndex
from foretell.kubernetes.sources.inspection import add_ignore_files

_INDIRECTION = re.compile(
    rb"""
      valuesFile | valuesFrom | chartRef | HelmChart  # it reads other files or objects
    | \$[{(] | \{\{                                   # a variable or a template computes a field
    | fieldPath | fieldSpecs                          # or a transformer of Kustomize does
    | /spec/values                                    # a JSON patch separates a secret from its key
    """,
    re.VERBOSE,
)


async def find_unchanged_charts(
    finder: InputFinder, directories: Mapping[str, Inputs]
) -> dict[str, list[Inputs]]:
    """Return the inputs to add to each directory whose releases can be covered, by its key."""
    changes = finder.changes
    charts = await finder.list_charts()
    if not charts:
        return {}

    unchanged = {
        key: inputs for key, inputs in directories.items() if not inputs.may_differ(changes)
    }
    named = await finder.select(changes.head, unchanged, partial(_list_release_charts, charts))

    coverable = {}
    for path in {path for paths in named.values() for path in paths}:
        inputs = add_ignore_files(await find_chart_inputs(finder, changes.head, path))
        if not (inputs.may_differ(changes) or inputs.has_remote_charts):
            coverable[path] = inputs | Inputs(covers_releases=True)
    for path in await finder.select(changes.head, coverable, may_have_flux_objects):
        del coverable[path]  # it may lead to further charts

    return {
        key: [coverable[path] for path in paths]
        for key, paths in named.items()
        if coverable.keys() >= set(paths)
    }


def _list_release_charts(charts: Iterable[str], source: TokenIndex) -> list[str]:
    """Return the charts of a directory's releases, or [] if they may have other inputs too."""
    if not source.mentions("GitRepository", "HelmRelease") or source.has_match(_INDIRECTION):
        return []
    return list_named_charts(charts, source)
