"""Read the kinds that Argo CD leaves out from its ConfigMap `argocd-cm`.

Calling an object "not applied" by mistake would play down a change. So a setting counts only if it
certainly holds for the Application: in both revisions, and for its destination.

Mirrors `IsExcludedResource` in util/settings/resources_filter.go (Argo CD 3.6.7).
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.kubernetes.argocd.spec import ApplicationSpec
from foretell.kubernetes.deployers.releases import DeployerRules, ResourceFilter
from foretell.kubernetes.sources.argo_signs import LOCAL_CLUSTER
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.model.sides import Sides
from foretell.text.globs import Dialect, matches_glob
from foretell.text.nested import find_strings, get_map
from foretell.text.yaml import load_documents

_KEYS = ("resource.exclusions", "resource.inclusions")
_SETTING = re.compile(rb"(?m)^( *+).*?resource\.(?:ex|in)clusions.*+(?>\n(?:\1[ -].*+)?)*+")
"""Matches the setting's line, and those below it that are indented further."""


def add_exclusions(
    rules: DeployerRules, application: RenderedObject, settings: Sides[Sequence[RenderedObject]]
) -> DeployerRules:
    """Return an Application's rules with the kinds that its Argo CD leaves out."""
    data = _find_data(application, settings.head or ())
    if not data or data != _find_data(application, settings.base or ()):
        return rules

    destination = ApplicationSpec(get_map(application.value, "spec")).destination
    server = LOCAL_CLUSTER.server if destination.is_in_cluster else destination.server
    exclusions, inclusions = (_parse(data[key]) for key in _KEYS)
    excluded = [entry for entry in exclusions if _holds_for(entry, server)]
    # One inclusion for the cluster leaves out all other kinds. Any that may apply keeps its kinds.
    included = []
    if any(_holds_for(entry, server) for entry in inclusions):
        included = [entry for entry in inclusions if not server or _holds_for(entry, server)]
    return replace(rules, excluded=_read_patterns(excluded), included=_read_patterns(included))


def _find_data(application: RenderedObject, settings: Iterable[RenderedObject]) -> dict[str, str]:
    for manifest in settings:
        if (manifest.cluster, manifest.namespace) == (application.cluster, application.namespace):
            data = get_map(manifest.value, "data")
            return {key: str(data.get(key) or "") for key in _KEYS}
    return {}


def _parse(text: str) -> list[Mapping[str, Any]]:
    try:
        documents = load_documents(text, source="argocd-cm")
    except InvalidRequest:
        return []
    entries: Any = documents[0].value if documents else None
    is_valid = isinstance(entries, list) and all(isinstance(entry, dict) for entry in entries)
    if not is_valid:
        return []
    # Argo CD ignores the case of these keys. A key that we missed would widen its entry.
    return [{str(key).lower(): value for key, value in entry.items()} for entry in entries]


def _holds_for(entry: Mapping[str, Any], server: str) -> bool:
    """Return whether an entry certainly applies to a server, which is "" if its URL is unknown."""
    patterns = list(find_strings(entry.get("clusters")))
    if not patterns or "*" in patterns:
        return True
    return bool(server) and any(matches_glob(server, glob, Dialect.GOBWAS) for glob in patterns)


def _read_patterns(entries: Iterable[Mapping[str, Any]]) -> tuple[ResourceFilter, ...]:
    return tuple(
        ResourceFilter(*(tuple(find_strings(entry.get(key))) for key in ("apigroups", "kinds")))
        for entry in entries
    )


def find_filter_words(text: bytes) -> frozenset[str]:
    r"""Return the words of the settings in a file, which may be a manifest or Helm values.

    >>> sorted(find_filter_words(b"resource.exclusions: |\n  - kinds: [Lease]\nother: a"))
    ['Lease', 'kinds', 'resource.exclusions']
    """
    if b"clusions" not in text:
        return frozenset()
    settings = b" ".join(match[0] for match in _SETTING.finditer(text)).replace(rb"\n", b" ")
    return frozenset(word.decode() for word in re.findall(rb"[\w*][\w.*-]*+", settings))
