"""List the deployments of a workspace, and read and record the version on each of their targets.

A target can have a *recorded* version, which a client reported after deploying, and an *observed*
one, which a plan read from Argo CD. The responses never contain config.
"""

from collections.abc import Sequence
from operator import attrgetter
from typing import Annotated

import msgspec
from fastapi import APIRouter, HTTPException, Path, Request, Response

from foretell.errors import InvalidRequest
from foretell.model.inputs.inventory import (
    Deployment,
    Environment,
    Inventory,
    InventoryKind,
    Resource,
)
from foretell.model.inputs.secret_reference import reject_secret_references
from foretell.model.inputs.target import Target, select_inventory_targets
from foretell.model.plan import PlanRequest
from foretell.report.document.encoding import encode
from foretell.report.document.schema import DeploymentRefDocument
from foretell.server.api.bodies import DeployedVersionBody, DeployedVersionsBody
from foretell.server.api.documents import (
    DeployedTargetDocument,
    DeploymentListDocument,
    ObservedVersionDocument,
    RecordedTargetsDocument,
    RecordedVersionDocument,
    TargetListDocument,
)
from foretell.server.api.items import ItemLookup
from foretell.server.api.openapi import (
    READ_ERRORS,
    WRITE_ERRORS,
    describe_body,
    describe_problems,
    describe_success,
)
from foretell.server.api.requests import read_model
from foretell.server.api.responses import make_json_response
from foretell.server.api.services import Services, get_services, require_deployment
from foretell.server.auth.dependencies import Access, Recorder, Viewer
from foretell.server.plans.outdated import mark_outdated
from foretell.server.steps.record import Recording, record
from foretell.server.steps.submit import check_selectors
from foretell.server.store.inventory import ObservedTarget

router = APIRouter(prefix="/v1/workspaces/{workspaceId}/deployments", tags=["inventory"])

MAX_DEPLOYED_VERSIONS_BYTES = 128 * 1024**2
"""The maximum total size of a deployment's recorded versions. Every plan loads all of them."""
_MIN_BYTES_PER_TARGET = 16 * 1024
_RECORD_PATH = "/{deploymentId}/targets/{environment}/{resource:path}/current"

EnvironmentRef = Annotated[str, Path(description="A UUID or a name.")]
ResourceRef = Annotated[str, Path(description="A UUID or an identifier.")]


@router.get(
    "",
    operation_id="listDeployments",
    summary="List the deployments of a workspace",
    responses={
        200: describe_success(DeploymentListDocument, "All deployments."),
        **describe_problems(*READ_ERRORS),
    },
)
async def list_deployments(request: Request, access: Viewer) -> Response:
    """Returns only the id, slug and name of each deployment."""
    async with get_services(request).store.begin() as tx:
        inventory = await tx.get_inventory(access.workspace.id)
    deployments = tuple(
        DeploymentRefDocument(id=deployment.id, slug=deployment.slug, name=deployment.name)
        for deployment in inventory.deployments
    )
    return make_json_response(encode(DeploymentListDocument(deployments=deployments)))


@router.get(
    "/{deploymentId}/targets",
    operation_id="listTargets",
    summary="List the targets of a deployment, with their deployed versions",
    responses={
        200: describe_success(TargetListDocument, "All targets."),
        **describe_problems(*READ_ERRORS),
    },
)
async def list_targets(request: Request, access: Viewer) -> Response:
    """For a deployment with `repository`, lists the targets that its newest plan found."""
    targets = await _load_deployed_targets(get_services(request), access)
    return make_json_response(encode(TargetListDocument(targets=tuple(targets))))


async def _load_deployed_targets(
    services: Services, access: Access
) -> list[DeployedTargetDocument]:
    """Return the targets of the deployment in the URL. Raises InvalidRequest for a bad selector."""
    async with services.store.begin() as tx:
        deployment = await require_deployment(tx, access)
        inventory = await tx.get_inventory(access.workspace.id)
        recorded = await tx.list_recorded_versions(deployment.id)
        observed = await tx.list_observed_targets(deployment.id)

    if deployment.repository:
        # The repository has its own inventory, so only a plan can find the targets.
        documents = [
            _describe_repository_target(target) for target in observed if target.deployment
        ]
        return sorted(documents, key=attrgetter("environment_name", "resource_identifier"))

    observed_versions = {
        (seen.environment_id, seen.resource_id): ObservedVersionDocument(
            tag=seen.version, observed_at=seen.observed_at
        )
        for seen in observed
        if seen.version
    }
    recorded_versions = {
        (version.environment_id, version.resource_id): RecordedVersionDocument(
            tag=version.tag, recorded_at=version.recorded_at, recorded_by=version.recorded_by
        )
        for version in recorded
    }

    unfiltered_request = PlanRequest(tag="")  # has no selectors, so it selects every target
    targets = await services.selectors.run(
        select_inventory_targets, deployment, inventory, unfiltered_request
    )
    return [
        DeployedTargetDocument(
            environment_id=target.environment.id,
            environment_name=target.environment.name,
            resource_id=target.resource.id,
            resource_name=target.resource.name,
            resource_identifier=target.resource.identifier,
            current=recorded_versions.get((target.environment.id, target.resource.id)),
            observed=observed_versions.get((target.environment.id, target.resource.id)),
        )
        for target in targets
    ]


def _describe_repository_target(target: ObservedTarget) -> DeployedTargetDocument:
    return DeployedTargetDocument(
        deployment=target.deployment,
        environment_id=target.environment_id,
        environment_name=target.environment_name,
        resource_id=target.resource_id,
        resource_name=target.resource_name,
        resource_identifier=target.resource_identifier,
        current=None,
    )


@router.put(
    "/{deploymentId}/current",
    operation_id="putCurrentOfTargets",
    summary="Record the version deployed on several targets",
    responses={
        200: describe_success(RecordedTargetsDocument, "The targets that have the version now."),
        **describe_problems(*WRITE_ERRORS),
    },
    openapi_extra=describe_body(DeployedVersionsBody),
)
async def put_records(request: Request, access: Recorder) -> Response:
    """Records all selected targets or none. Returns 422 if the selectors match no target."""
    services = get_services(request)
    body = await read_model(request, DeployedVersionsBody)
    deployment, inventory = await _load_deployment(services, access)
    if deployment.repository:
        raise InvalidRequest(
            "this deployment needs no record: it compares the commits of its repository"
        )

    selection = PlanRequest(
        body.tag,
        environment_selector=body.environment_selector,
        resource_selector=body.resource_selector,
    )
    await check_selectors(services.selectors, selection)
    targets = await services.selectors.run(
        select_inventory_targets, deployment, inventory, selection
    )
    if not targets:
        raise InvalidRequest(
            f"nothing was recorded, because no target of {deployment.slug!r} matches. Check "
            "environmentSelector and resourceSelector"
        )

    document = await _record(
        services, access, body, deployment=deployment, inventory=inventory, targets=targets
    )
    return make_json_response(encode(document))


@router.put(
    _RECORD_PATH,
    operation_id="putCurrent",
    summary="Record the version deployed on a target",
    status_code=204,
    response_class=Response,
    responses={
        200: describe_success(RecordedTargetsDocument, "Recorded, with warnings."),
        **describe_problems(*WRITE_ERRORS),
    },
    openapi_extra=describe_body(DeployedVersionBody),
)
async def put_record(
    request: Request, environment: EnvironmentRef, resource: ResourceRef, access: Recorder
) -> Response:
    """Call this after each deploy. Later plans compare with the recorded version."""
    services = get_services(request)
    body = await read_model(request, DeployedVersionBody)
    deployment, inventory = await _load_deployment(services, access)
    target = _find_target(inventory, environment, resource)
    document = await _record(
        services, access, body, deployment=deployment, inventory=inventory, targets=[target]
    )
    return make_json_response(encode(document)) if document.warnings else Response(status_code=204)


@router.delete(
    _RECORD_PATH,
    operation_id="deleteCurrent",
    summary="Delete the record of a target",
    status_code=204,
    response_class=Response,
    responses=describe_problems(*READ_ERRORS),
)
async def delete_record(
    request: Request, environment: EnvironmentRef, resource: ResourceRef, access: Recorder
) -> Response:
    """Succeeds even if the target has no record."""
    services = get_services(request)
    deployment, inventory = await _load_deployment(services, access)
    target = _find_target(inventory, environment, resource)
    ids = (target.environment.id, target.resource.id)
    async with services.store.begin() as tx:
        await tx.lock_workspace(access.workspace.id)
        if await tx.delete_record(deployment.id, ids):
            now = services.clock.now()
            await mark_outdated(tx, access.workspace.id, [deployment.id], now=now, targets=[ids])
    return Response(status_code=204)


async def _load_deployment(services: Services, access: Access) -> tuple[Deployment, Inventory]:
    async with services.store.begin() as tx:
        return await require_deployment(tx, access), await tx.get_inventory(access.workspace.id)


def _find_target(inventory: Inventory, environment_ref: str, resource_ref: str) -> Target:
    environment = ItemLookup(InventoryKind.ENVIRONMENT, environment_ref).get(inventory)
    resource = ItemLookup(InventoryKind.RESOURCE, resource_ref).get(inventory)
    assert isinstance(environment, Environment)
    assert isinstance(resource, Resource)
    return Target(environment, resource)


async def _record(
    services: Services,
    access: Access,
    body: DeployedVersionBody,
    *,
    deployment: Deployment,
    inventory: Inventory,
    targets: Sequence[Target],
) -> RecordedTargetsDocument:
    reject_secret_references({"config": body.config, "variables": body.variables})
    _check_deployed_version_size(body, len(inventory.environments) * len(inventory.resources))

    recording = Recording(
        workspace_id=access.workspace.id,
        deployment=deployment,
        inventory=inventory,
        targets=targets,
        version=body.to_version(),
        recorded_by=access.caller.name,
        variables=body.variables,
        takes_new_snapshot=body.new_snapshot,
    )
    warnings = await record(
        services.store, services.agents, services.selectors, services.clock, recording=recording
    )
    names = tuple("/".join(target.key) for target in targets)
    return RecordedTargetsDocument(targets=names, warnings=tuple(warnings) or msgspec.UNSET)


def _check_deployed_version_size(body: DeployedVersionBody, max_target_count: int) -> None:
    """Raise 413 if the version is too large. The more targets, the lower the limit."""
    limit = max(MAX_DEPLOYED_VERSIONS_BYTES // max_target_count, _MIN_BYTES_PER_TARGET)
    if len(body.model_dump_json(include=set(DeployedVersionBody.model_fields)).encode()) > limit:
        raise HTTPException(
            413,
            f"a recorded version is limited to {limit:,} bytes in this inventory: send only the "
            "config, metadata and variables that templates and rules use",
        )
