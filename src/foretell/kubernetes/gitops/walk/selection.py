"""Track the sources that a pass has found, and which of them must be rendered.

A source (one app's files or charts) is in one of three states, and only moves down this list:

    skipped     isn't rendered
    selected    is rendered for some `RenderReason`, although it seems to be unchanged
    affected    is selected, and its objects may differ between the base and the head

The state belongs to a source's *fingerprint*, a digest of its cluster, deployer's name, spec and
settings. If the Kustomization `web` has the same spec in both revisions, its two entries have one
fingerprint, so selecting one selects both. If the change edits the spec, they are *unpaired*.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial
from typing import TypeVar

from foretell.kubernetes.gitops.pairs import ObjectSource
from foretell.kubernetes.gitops.walk.deploying_charts import DeployingChart
from foretell.kubernetes.gitops.walk.node import Node
from foretell.kubernetes.gitops.walk.side import WalkedSide
from foretell.kubernetes.inputs import InputFinder, Inputs, TokenIndex, encode
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import DeploySpec
from foretell.model.digest import digest

T = TypeVar("T")
WordFilter = Callable[[TokenIndex], bool]
"""A test of the words in a source's inputs. It runs in the sandbox, so it must be picklable."""


class RenderReason(StrEnum):
    """Why a source is rendered. The debug log shows this for each run of helm or kustomize."""

    AFFECTED = "the change affects it"
    ALL = "this plan renders all sources"
    DEPLOYS_FILES = "it may deploy other files of this repository"
    UNPAIRED = "the change adds, edits or removes its deployer"
    REFERENCED = "it may define an object that a Flux object refers to"
    REFERS = "it may have a Flux object that refers to a changed object"
    CLUSTERS = "it may define a cluster of Argo CD"
    DELETED_SCOPE = "it may have objects of a deleted Namespace or CRD"
    PROJECT = "it may define the project of a changed Application"
    APIS = "it may define a CRD, and a chart asks for the cluster's APIs"
    RULES = "a mandatory rule reads all objects"
    RELATED = "a check needs it, because it may name or define what a changed object does"
    SAME_NAMESPACE = "a check needs it, because it shares a namespace with the change"
    SCHEMA = "it may install the CRD of a changed object"

    @property
    def is_for_checks(self) -> bool:
        return self in (RenderReason.RELATED, RenderReason.SAME_NAMESPACE, RenderReason.SCHEMA)


@dataclass(eq=False, slots=True)
class SourceEntry:
    """One source in one revision.

    Attributes:
        fingerprint: Entries with equal fingerprints render the same, unless their files differ.
        inputs: The files and settings that it reads. Empty if the changed files are unknown.
        has_hidden_inputs: `inputs` includes the files that its unrendered deployers may read.
        deploying_chart: Its remote chart, if that may deploy files of this repository.
    """

    side: WalkedSide
    node: Node
    fingerprint: str
    inputs: Inputs = field(default_factory=Inputs)
    has_hidden_inputs: bool = False
    deploying_chart: DeployingChart | None = None

    @property
    def source(self) -> ObjectSource:
        return self.node.source

    @property
    def has_estimated_inputs(self) -> bool:
        """Whether `inputs` has every file that it may read, because the real ones are unknown."""
        return self.has_hidden_inputs or isinstance(self.source.spec, RenderProblem)


class SourceSelection:
    """The entries of both revisions, and their states.

    Each `select` method returns whether it has selected a source that was skipped until then.

    Attributes:
        sides: The revisions that have the target, the base first.
        finder: None if the changed files are unknown. Word searches then find nothing.
    """

    def __init__(
        self, base: WalkedSide | None, head: WalkedSide | None, finder: InputFinder | None
    ) -> None:
        self.base = base
        self.head = head
        self.sides = [side for side in (base, head) if side]
        self.finder = finder
        self.isolation = self.sides[0].context.tools.isolation
        self._entries: list[SourceEntry] = []
        self._reasons: dict[str, RenderReason] = {}

    def add(self, side: WalkedSide, nodes: Sequence[Node]) -> list[SourceEntry]:
        """Create an entry for each node, and return the new entries."""
        settings = side.context.settings_key
        entries = [SourceEntry(side, node, _fingerprint(node.source, settings)) for node in nodes]
        self._entries += entries
        return entries

    @property
    def entries(self) -> list[SourceEntry]:
        return [entry for entry in self._entries if not entry.node.is_discarded]

    @property
    def unrendered(self) -> list[SourceEntry]:
        return [entry for entry in self.entries if entry.node.render is None]

    @property
    def reasons(self) -> Mapping[str, RenderReason]:
        """The reason for each selected fingerprint."""
        return self._reasons

    @property
    def has_affected(self) -> bool:
        return RenderReason.AFFECTED in self._reasons.values()

    def is_selected(self, entry: SourceEntry) -> bool:
        """Return whether the entry has any reason to be rendered."""
        return entry.fingerprint in self._reasons

    def is_affected(self, entry: SourceEntry) -> bool:
        """Return whether the entry's objects may differ between the revisions."""
        return self._reasons.get(entry.fingerprint) is RenderReason.AFFECTED

    def list_in_cluster(self, cluster: str) -> list[SourceEntry]:
        """Return the entries that deploy to a cluster."""
        return [entry for entry in self.entries if entry.source.cluster == cluster]

    def find_unpaired(self) -> set[str]:
        """Return the fingerprints that only one revision has."""
        base = {entry.fingerprint for entry in self.entries if entry.side is self.base}
        head = {entry.fingerprint for entry in self.entries if entry.side is self.head}
        return base ^ head

    def mark_affected(self, fingerprint: str) -> None:
        """Select a source as affected, which replaces any earlier reason."""
        self._reasons[fingerprint] = RenderReason.AFFECTED

    def select(self, fingerprints: Iterable[str], reason: RenderReason) -> bool:
        """Select sources. One that is already selected keeps its reason."""
        old_count = len(self._reasons)
        for fingerprint in fingerprints:
            self._reasons.setdefault(fingerprint, reason)
        return len(self._reasons) > old_count

    async def select_matching(
        self, matches: WordFilter, entries: Iterable[SourceEntry], reason: RenderReason
    ) -> bool:
        """Select those of the entries whose words match."""
        return self.select(await self.search_skipped(matches, entries), reason)

    async def select_by_cluster(
        self,
        matches: Callable[[T, TokenIndex], bool],
        queries: Mapping[str, T],
        reason: RenderReason,
    ) -> bool:
        """In each cluster, select the entries for which `matches(queries[cluster], words)`."""
        has_selected = False
        for cluster, query in queries.items():
            entries = self.list_in_cluster(cluster)
            has_selected |= await self.select_matching(partial(matches, query), entries, reason)
        return has_selected

    async def search_skipped(
        self, matches: WordFilter, entries: Iterable[SourceEntry]
    ) -> list[str]:
        """Like `search`, but ignore the entries that are already selected."""
        skipped = [entry for entry in entries if not self.is_selected(entry)]
        return await self.search(matches, skipped)

    async def search(self, matches: WordFilter, entries: Iterable[SourceEntry]) -> list[str]:
        """Return the fingerprints of the renderable entries whose words match in the head."""
        if self.finder is None:
            return []
        inputs = {
            entry.fingerprint: entry.inputs
            for entry in entries
            if isinstance(entry.source.spec, DeploySpec)
        }
        return await self.finder.select(self.finder.changes.head, inputs, matches)


def _fingerprint(source: ObjectSource, context_settings: str) -> str:
    if isinstance(source.spec, DeploySpec):
        definition = encode(source.spec)
    else:
        # If the spec is unreadable, any edit of the deployer's YAML may change its objects.
        deployer_text = source.deployer.text if source.deployer else None
        definition = encode((source.spec.identity, deployer_text))
    return digest("node", context_settings, *source.key, definition, source.inputs.settings)
