"""Select the peers that the checks of one target need.

If a change affects all 70 paths of a cluster, giving each one's checks the other 69 takes quadratic
time. So an affected peer is looked up like an unaffected source, by the target's lookup keys. It's
rendered already, so the words of its objects are searched instead of those in its files.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property

from foretell.kubernetes.file_search import split_words
from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.lookup_keys import list_lookup_keys
from foretell.kubernetes.findings.surroundings import LookupKey
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.inputs import InputFinder
from foretell.kubernetes.source_agents.managed_namespaces import find_managed_namespaces
from foretell.kubernetes.source_agents.pairs import SourcePair, SourcePairs, list_objects
from foretell.kubernetes.source_agents.walk.related import list_manifests
from foretell.kubernetes.sources.crd_stubs import make_crd_stub
from foretell.model.inputs.inventory import CompareSettings
from foretell.secrets.names import SecretNames
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.system.isolation.sandbox import Isolation

_POLICIES_AND_CRDS = [
    LookupKey((word,))
    for word in ("kyverno", "gatekeeper", "admissionregistration", "CustomResourceDefinition")
]
"""The walk selects these by rules of their own, and not by lookup keys."""


@dataclass(frozen=True, eq=False)
class IndexedPair:
    """A source of a listed path."""

    pair: SourcePair
    path: str

    @cached_property
    def words(self) -> frozenset[bytes]:
        """The words in its objects of both revisions. A skipped source has none."""
        texts = {make_crd_stub(obj).text for obj in list_objects(self.pair)}
        return frozenset(split_words(" ".join(texts)))


async def select_related(
    own: SourcePairs, peers: Sequence[IndexedPair], finder: InputFinder
) -> list[SourcePair]:
    """Return the peers that match a lookup key of the target's change, or have policies or CRDs."""
    candidates = [peer for peer in peers if peer.words]
    related = _match(candidates, _POLICIES_AND_CRDS)

    # A match can add keys. A quota, for example, counts all workloads of its namespace.
    while others := [peer for peer in candidates if peer not in related]:
        known = [peer.pair for peer in candidates if peer in related]
        matches = _match(others, await _list_keys(own, known, finder))
        if not matches:
            break
        related |= matches
    return [peer.pair for peer in candidates if peer in related]


def _match(peers: Iterable[IndexedPair], keys: Iterable[LookupKey]) -> set[IndexedPair]:
    required = [split_words(" ".join((*key.names, key.namespace, key.kind))) for key in keys]
    return {peer for peer in peers if any(map(peer.words.issuperset, required))}


async def _list_keys(
    own: SourcePairs, known: Sequence[SourcePair], finder: InputFinder
) -> set[LookupKey]:
    """Return the lookup keys of the target's change. The `known` peers count as unchanged."""
    unchanged = [pair.head for pair in known if pair.head]
    clusters = {pair.source.cluster for pair in own.pairs}
    clusters |= {obj.cluster for obj in list_objects(own.renders)}

    keys = set[LookupKey]()
    for cluster in sorted(clusters):
        keys |= await finder.isolation.run(
            list_lookup_keys,
            list_manifests([*unchanged, *own.base], cluster),
            list_manifests([*unchanged, *own.head], cluster),
            validates=finder.validates,
            managed=find_managed_namespaces(own, cluster),
        )
    return keys


async def collect_secrets(
    pairs: Iterable[SourcePair], names: SecretNames, isolation: Isolation
) -> frozenset[str]:
    """Return the secrets in the rendered objects and values, and in skipped Secrets."""
    renders = [render for pair in pairs for render in pair]
    objects = {obj.text: make_crd_stub(obj).value for obj in list_objects(renders)}
    values = [
        layer
        for render in renders
        for layer in render.values
        if render.objects or is_secret_manifest(layer)
    ]
    if not (objects or values):
        return frozenset()
    settings = CompareSettings(mask_names=names.mask, show_names=names.show)
    cluster = ClusterInput([], settings, list(objects.values()), related_values=values)
    return await isolation.run(_list_secrets, cluster)


def _list_secrets(cluster: ClusterInput) -> frozenset[str]:
    return Transition(cluster).secrets.list_values()
