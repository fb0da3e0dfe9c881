"""List the deployments of a workspace, and the version on each of their targets.

A *deployment* is an application or a Terraform module. A *target* is a resource, such as a cluster,
in an environment. A target can have a *recorded* version, which a client reported after deploying,
and an *observed* one, which a plan read from Argo CD. The responses never contain config.
"""

from operator import attrgetter

from fastapi import APIRouter, Request, Response

from foretell.engine.store.inventory import ObservedTarget
from foretell.model.plan import PlanRequest
from foretell.model.target import select_inventory_targets
from foretell.report.document.encoding import encode
from foretell.report.document.schema import DeploymentRefDocument
from foretell.server.api.documents import (
    DeployedTargetDocument,
    DeploymentListDocument,
    ObservedVersionDocument,
    RecordedVersionDocument,
    TargetListDocument,
)
from foretell.server.api.openapi import READ_ERRORS, describe_problems, describe_success
from foretell.server.api.responses import make_json_response
from foretell.server.api.services import Services, get_services, require_deployment
from foretell.server.auth.dependencies import Access, Viewer

router = APIRouter(prefix="/v1/workspaces/{workspaceId}/deployments", tags=["inventory"])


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
    targets = await load_deployed_targets(get_services(request), access)
    return make_json_response(encode(TargetListDocument(targets=tuple(targets))))


async def load_deployed_targets(services: Services, access: Access) -> list[DeployedTargetDocument]:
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
            tag=version.tag, recorded_at=version.recorded_at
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
