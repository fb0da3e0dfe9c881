"""Load the targets of deployments with their deployed versions.

The workspace's matrix and the deployment's page both use this module, so a cell counts exactly the
targets that it links to.
"""

import asyncio
from collections import Counter
from collections.abc import Iterable, Sequence
from datetime import datetime
from operator import attrgetter

from foretell.engine.targets.overview import TargetSelection, select_all_targets
from foretell.frozen import Frozen, replace
from foretell.model.inputs.inventory import Inventory
from foretell.model.plan import EnvironmentId
from foretell.server.api.services import Services
from foretell.server.store.inventory import ObservedTarget, RecordedVersion
from foretell.server.web.versions import label_deployed_versions
from foretell.text.version_labels import VersionLabel


class DeployedTarget(Frozen):
    """A target with its recorded or observed version, whichever is newer.

    Attributes:
        resource_name: It includes the identifier if another target would look the same.
        deployment: The deployment's slug, if it comes from a repository's own inventory.
        commit: The commit of a recorded version, if it's known.
        label: The version for display and comparison. It's set if `version` is.
        known_at: The time at which the version was recorded or observed.
    """

    environment_id: EnvironmentId
    environment_name: str
    resource_name: str
    resource_identifier: str
    deployment: str | None = None
    needs_record: bool = False
    version: str | None = None
    commit: str | None = None
    label: VersionLabel | None = None
    known_at: datetime | None = None
    recorded_by: str | None = None
    is_observed: bool = False

    @property
    def is_unrecorded(self) -> bool:
        return self.needs_record and self.version is None


class TargetList(Frozen):
    """The targets of a deployment. If its selectors fail, there is an error in place of rows."""

    rows: Sequence[DeployedTarget] = ()
    selector_error: str | None = None


class VersionCounts(Frozen):
    """The numbers of targets by version. `versions`, `unrecorded` and `exempt` add up to `total`.

    Attributes:
        versions: Each version with its count, the most common first.
        exempt: Targets that have no version, and need no record.
        observed: Targets whose version a plan has read from Argo CD.
    """

    total: int
    versions: Sequence[tuple[VersionLabel, int]]
    unrecorded: int
    exempt: int
    observed: int

    @property
    def is_mixed(self) -> bool:
        return len(self.versions) > 1


def count_versions(rows: Sequence[DeployedTarget]) -> VersionCounts:
    """Count the targets by their deployed version."""
    versions = Counter(row.label for row in rows if row.label)
    unrecorded = sum(row.is_unrecorded for row in rows)
    return VersionCounts(
        total=len(rows),
        versions=versions.most_common(),
        unrecorded=unrecorded,
        exempt=len(rows) - versions.total() - unrecorded,
        observed=sum(row.is_observed for row in rows),
    )


async def load_targets(services: Services, inventory: Inventory) -> list[TargetList]:
    """Return a list for each deployment. Pass only the deployments and environments to show."""
    selections = await select_all_targets(inventory, services.agents, services.selectors)

    lists = []
    async with services.store.begin() as tx:
        for deployment, selected in zip(inventory.deployments, selections, strict=True):
            observed = await tx.list_observed_targets(deployment.id)
            if deployment.repository:
                lists.append(_list_repository_targets(observed))
            else:
                recorded = await tx.list_recorded_versions(deployment.id)
                lists.append(
                    await asyncio.to_thread(_make_list, inventory, selected, recorded, observed)
                )
    return lists


def _list_repository_targets(observed: Iterable[ObservedTarget]) -> TargetList:
    """Return the targets that the last plan found in the repository's own inventory."""
    rows = [
        DeployedTarget(
            environment_id=target.environment_id,
            environment_name=target.environment_name,
            resource_name=target.resource_name,
            resource_identifier=target.resource_identifier,
            deployment=target.deployment,
        )
        for target in observed
        if target.deployment
    ]
    rows.sort(key=attrgetter("environment_name", "resource_identifier"))
    return TargetList(_qualify_equal_names(rows))


def _make_list(
    inventory: Inventory,
    selected: TargetSelection,
    recorded: Sequence[RecordedVersion],
    observed: Sequence[ObservedTarget],
) -> TargetList:
    environments = {environment.id: environment for environment in inventory.environments}
    resources = {resource.id: resource for resource in inventory.resources}
    records = {(record.environment_id, record.resource_id): record for record in recorded}
    observations = {(seen.environment_id, seen.resource_id): seen for seen in observed}

    # Include the environments that aren't shown, so that a version has one label on every page.
    versions = [(record.tag, record.commit) for record in recorded]
    versions += [(seen.version, None) for seen in observed if seen.version]
    labels = label_deployed_versions(versions)

    rows = []
    for ids, needs_record in selected.needs_record.items():
        environment_id, resource_id = ids
        row = DeployedTarget(
            environment_id=environment_id,
            environment_name=environments[environment_id].name,
            resource_name=resources[resource_id].name,
            resource_identifier=resources[resource_id].identifier,
            needs_record=needs_record,
        )
        row = _add_version(row, records.get(ids), observations.get(ids))
        if row.version:
            row = replace(row, label=labels[row.version, row.commit])
        rows.append(row)
    return TargetList(_qualify_equal_names(rows), selected.error)


def _qualify_equal_names(rows: Sequence[DeployedTarget]) -> list[DeployedTarget]:
    """Append the resource's identifier to the names that no other column tells apart."""
    get_columns = attrgetter("resource_name", "environment_name", "deployment")
    uses = Counter(map(get_columns, rows))

    qualified = []
    for row in rows:
        name = f"{row.resource_name} ({row.resource_identifier})"
        qualified.append(replace(row, resource_name=name) if uses[get_columns(row)] > 1 else row)
    return qualified


def _add_version(
    row: DeployedTarget, record: RecordedVersion | None, seen: ObservedTarget | None
) -> DeployedTarget:
    if seen and seen.version and (record is None or seen.observed_at > record.recorded_at):
        return replace(row, version=seen.version, known_at=seen.observed_at, is_observed=True)
    if record:
        return replace(
            row,
            version=record.tag,
            commit=record.commit,
            known_at=record.recorded_at,
            recorded_by=record.recorded_by,
        )
    return row
