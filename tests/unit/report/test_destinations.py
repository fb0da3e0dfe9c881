"""How a report names and counts clusters and stacks."""

from foretell.frozen import replace
from foretell.model.diagnostic import Diagnostic
from foretell.model.evidence import Evidence
from foretell.model.rollup import TargetRollup, aggregate_targets
from foretell.reasons import Reason
from foretell.report.changes.destinations import Destinations
from foretell.report.sections.change_table import spell_out_counts
from tests.support.report.golden_plans import ARGO, CLOUD, make_invocation, make_target


def make_targets(environment: str, prefix: str, count: int) -> list[TargetRollup]:
    invocation = make_invocation(agent=CLOUD if prefix == "stack" else ARGO)
    targets = [make_target(environment, f"{prefix}-{n}", invocation) for n in range(count)]
    return list(aggregate_targets(targets))


STAGING = make_targets("staging", "stage", 5)
PRODUCTION = make_targets("production", "prod", 4)
STACKS = make_targets("production", "stack", 6)
DESTINATIONS = Destinations([*STAGING, *PRODUCTION, *STACKS])


def test_stacks_and_clusters_have_separate_totals() -> None:
    assert DESTINATIONS.describe(STAGING[:4], counts=True) == "4 of 9 clusters"
    assert DESTINATIONS.describe(STACKS[:4], counts=True) == "4 of 6 stacks"


def test_an_environment_stands_for_its_clusters_although_it_also_has_stacks() -> None:
    assert DESTINATIONS.describe(PRODUCTION, counts=True) == "production (4)"


def test_a_stack_is_not_called_a_cluster() -> None:
    targets = [*STAGING[:3], STACKS[0]]
    assert DESTINATIONS.describe(targets, counts=True) == "4 of 15 destinations"


def test_all_clusters_are_not_spelled_out_because_a_stack_is_missing() -> None:
    assert spell_out_counts([PRODUCTION], Destinations([*PRODUCTION, *STACKS])) == []


def test_an_environment_of_another_name_does_not_stand_for_production() -> None:
    fleet = [*make_targets("fleet", "qa", 1), *make_targets("fleet", "prod", 1)]
    assert Destinations([*fleet, *STAGING]).describe(fleet) == "qa-0 and prod-0"


def test_an_unknown_cluster_is_not_counted_as_unchanged() -> None:
    evidence = Evidence(diagnostics=(Diagnostic(Reason.OWN_ARTIFACT, "not built yet"),))
    unknown = make_target("staging", "edge", replace(make_invocation(), evidence=evidence))
    destinations = Destinations([*STAGING, *aggregate_targets([unknown])])
    assert destinations.describe(STAGING, counts=True) == "5 clusters"
