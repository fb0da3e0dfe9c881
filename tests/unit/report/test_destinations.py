"""How a report names and counts clusters and stacks."""

from foretell.frozen import replace
from foretell.model.status.rollup import TargetRollup, aggregate_targets
from foretell.report.changes.destinations import Destinations
from tests.support.report.golden_plans import ARGO, CLOUD, make_invocation, make_target


def make_targets(environment: str, prefix: str, count: int) -> list[TargetRollup]:
    invocation = make_invocation(agent=CLOUD if prefix == "stack" else ARGO)
    targets = [make_target(environment, f"{prefix}-{n}", invocation) for n in range(count)]
    return list(aggregate_targets(targets))


STAGING = make_targets("staging", "stage", 5)
PRODUCTION = make_targets("production", "prod", 4)
STACKS = make_targets("production", "stack", 6)
DESTINATIONS = Destinations([*STAGING, *PRODUCTION, *STACKS])


def test_destinations_are_counted_only_if_their_names_do_not_fit() -> None:
    destinations = Destinations([*STAGING, *PRODUCTION])

    assert destinations.describe(STAGING[:4]) == "stage-0, stage-1, stage-2 and stage-3"
    first = destinations.write(lambda writer: writer.describe(STAGING[:4], width=20))
    second = first.destinations.write(lambda writer: writer.describe(STAGING[1:], width=20))
    assert (first.value, second.value) == ("4 clusters", "4 clusters (set 2)")

    assert destinations.describe(STAGING[1:], width=20) == "4 clusters"
    assert not any(destinations.list_counted())
    assert len(list(first.destinations.list_counted())) == 1
    assert list(second.destinations.list_counted()) == [
        "4 clusters with unknown changes: stage-0, stage-1, stage-2 and stage-3",
        "4 clusters (set 2) with unknown changes: stage-1, stage-2, stage-3 and stage-4",
    ]


def test_an_environment_stands_for_its_clusters_although_it_also_has_stacks() -> None:
    assert DESTINATIONS.describe(PRODUCTION) == "production"


def test_a_stack_is_not_called_a_cluster() -> None:
    assert DESTINATIONS.describe(STACKS[:4], width=0) == "4 stacks"
    assert DESTINATIONS.describe([*STAGING[:3], STACKS[0]], width=0) == "4 destinations"


def test_an_environment_of_another_name_does_not_stand_for_production() -> None:
    fleet = [*make_targets("fleet", "qa", 1), *make_targets("fleet", "prod", 1)]
    assert Destinations([*fleet, *STAGING]).describe(fleet) == "qa-0 and prod-0"


def test_clusters_of_the_same_name_are_named_by_their_identifiers() -> None:
    targets = aggregate_targets(
        [
            replace(make_target("prod", identifier, make_invocation()), resource_name="main")
            for identifier in ("aws/main", "gcp/main")
        ]
    )
    assert Destinations(targets).list_names(targets) == ["aws/main", "gcp/main"]
