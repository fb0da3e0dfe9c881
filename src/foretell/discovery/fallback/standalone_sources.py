"""Convert the sources that are rendered as a fallback to inventories.

A source is rendered *standalone* if no regular target shows a changed file. `standalone.py`
chooses the sources.
"""

from collections.abc import Iterable, Mapping, Sequence

from foretell.discovery.guess.labels import label_targets
from foretell.discovery.inventory import describe_targets
from foretell.discovery.names import shorten
from foretell.discovery.scan.aliases import RepositoryAliases
from foretell.discovery.scan.layout import is_skipped
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.frozen import Frozen, replace
from foretell.inventory.load import DiscoveredItems
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files.both_revisions import BASE, HEAD, RevisionIndex
from foretell.model.diagnostic import Assumption, AssumptionKind
from foretell.model.inputs.inventory import Guesses
from foretell.model.names import TargetNames
from foretell.model.status.rollup import ASSUMED
from foretell.prose import Text

_MAX_TARGETS = 200


class StandaloneSource(Frozen):
    """A source to render on its own, in one revision.

    Attributes:
        guess: The target that discovery builds for its path, with the names from that path.
        application: Its name in the report.
        manner: How and why it's rendered, to follow "apps/web was rendered".
    """

    guess: DiscoveredTarget
    application: str
    manner: Text

    @property
    def target(self) -> DiscoveredTarget:
        """The target to plan. Its path is its name, so it can't be mistaken for a real one."""
        guess = self.guess
        path = guess.path or "."
        # Unlike `HELM`, `APP_OF_APPS` also follows any Flux or Argo CD objects in the output.
        tool = Tool.APP_OF_APPS if guess.tool is Tool.HELM else guess.tool
        environment = shorten(guess.environment or ASSUMED)
        return replace(
            guess,
            tool=tool,
            deployment=tool,  # one deployment for each tool; reports show `report_names` instead
            environment=environment,
            resource=f"{path} ({environment})" if guess.files else path,
            report_names=TargetNames(self.application, guess.environment),
        )


class StandaloneSources(Frozen):
    """The inventory items to plan, and the reasons why other files have none.

    Attributes:
        assumptions: One for each resource of the inventories, by identifier.
        unlisted: The changed files in a kustomization's directory that no kustomization lists.
        deleted: The changed files that the head lacks.
        strays: The deleted manifests that nothing has listed or deployed.
    """

    base: DiscoveredItems
    head: DiscoveredItems
    assumptions: Mapping[str, Assumption]
    unlisted: frozenset[str] = frozenset()
    deleted: frozenset[str] = frozenset()
    strays: frozenset[str] = frozenset()


def collect_sources(
    sources: Iterable[StandaloneSource],
    settings: DiscoveryModel,
    aliases: RepositoryAliases,
    *,
    is_unlisted: bool,
) -> StandaloneSources:
    """Return the inventories of the base and the head, with a target for each distinct source."""
    distinct: dict[tuple[RevisionIndex, tuple[str, ...]], StandaloneSource] = {}
    for source in sources:
        distinct.setdefault((source.target.revision, source.target.names), source)

    # Plan all or none: with only some of its sources, a file would look fully planned.
    are_too_many = len({source.target.names for source in distinct.values()}) > _MAX_TARGETS
    chosen = [] if are_too_many else list(distinct.values())

    settings = settings.model_copy(update={"repo_aliases": aliases.setting, "overrides": {}})

    labeled = []
    for target in label_targets([source.target for source in chosen]):
        names = target.report_names and replace(target.report_names, is_unlisted=is_unlisted)
        labeled.append(replace(target, report_names=names))

    def describe(revision: RevisionIndex) -> DiscoveredItems:
        targets = [target for target in labeled if target.revision == revision]
        items = describe_targets(targets, settings, aliases.assumed)
        for agent in items.content["jobAgents"]:
            agent["config"]["applicationRows"] = False
        # A standalone render is incomplete anyway, for the cause that its assumption states.
        guesses = {key: Guesses(guess.assumed_aliases) for key, guess in items.guesses.items()}
        return replace(items, guesses=guesses)

    return StandaloneSources(
        base=describe(BASE),
        head=describe(HEAD),
        assumptions=_list_assumptions(chosen),
    )


def _list_assumptions(sources: Sequence[StandaloneSource]) -> dict[str, Assumption]:
    assumptions = {}
    for source in sources:
        path = source.guess.path
        is_undeployed = is_skipped(f"{path}/")
        assumption = Assumption.standalone(
            AssumptionKind.UNRENDERED_FILE, path or ".", source.manner
        )
        assumptions[source.target.identifier] = replace(
            assumption, is_probably_undeployed=is_undeployed
        )
    return assumptions
