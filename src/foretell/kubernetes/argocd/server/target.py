"""Look up the live Application that a plan compares with the desired one.

A target's *desired* Application comes from the template in the agent's config, and its *live*
Application from the Argo CD server.
"""

from datetime import datetime
from functools import partial

from foretell.engine.agent.deployed_secrets import mask_deployed_secrets
from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected, Forbidden, NotFound
from foretell.frozen import Frozen
from foretell.kubernetes.argocd.application import KEPT_ANNOTATION
from foretell.kubernetes.argocd.server.rest.client import ArgoCD
from foretell.kubernetes.argocd.server.rest.models import Application, get_argocd_namespace
from foretell.kubernetes.argocd.server.rest.pool import ArgoCdServer
from foretell.kubernetes.argocd.server.side import ApplicationSide, read_unchecked_application
from foretell.kubernetes.argocd.server.template import DesiredApplication
from foretell.kubernetes.argocd.spec import ApplicationSource, ApplicationSpec
from foretell.model.inputs.context import Side, Version
from foretell.model.inputs.inventory import CompareSettings
from foretell.model.plan import CommitRef, InvocationId, PlanId, WorkspaceId
from foretell.text.nested import get_map


class ApplicationRequest(Frozen):
    """The parts of an agent's input that a plan through Argo CD reads, besides its config.

    Attributes:
        version: The proposed version, or the current one if the target `is_removed`.
        previous: The current side, if there is also a proposed one.
    """

    invocation_id: InvocationId
    plan_id: PlanId
    workspace_id: WorkspaceId
    github: CommitRef | None
    compare: CompareSettings
    version: Version
    previous: Side | None
    is_removed: bool


class ApplicationTarget(Frozen):
    """The desired and the live Application of one target.

    Attributes:
        side: The config for the proposed version. If the target is being removed, there is no such
            version, and this is the config for the current one.
        live_app: None if the Application doesn't exist yet.
        has_placeholders: Whether secrets in `live_app` were replaced with placeholders, so that it
            differs from the Application on the server.
    """

    request: ApplicationRequest
    started_at: datetime
    side: ApplicationSide
    server: ArgoCdServer
    live_app: Application | None
    has_placeholders: bool = False

    @property
    def desired(self) -> DesiredApplication:
        """Return the Application that the template defines."""
        return self.side.application

    @property
    def is_removed(self) -> bool:
        """Return whether the Application is going to be deleted."""
        return self.request.is_removed

    @property
    def kept_because(self) -> str:
        """Return why the parent of a removed or renamed Application doesn't delete it, or ""."""
        annotations = get_map(self.desired.document, "metadata", "annotations")
        return (
            str(annotations.get(KEPT_ANNOTATION, "")) if self.is_removed or self.is_renamed else ""
        )

    @property
    def is_renamed(self) -> bool:
        """Return whether the live Application has a different name."""
        return self.live_app is not None and self.live_app.name != self.desired.name

    @property
    def is_synced(self) -> bool:
        """Return whether the live Application exists, and has synced its current sources."""
        return self.live_app is not None and self.live_app.synced_revisions is not None

    @property
    def live_sources(self) -> list[ApplicationSource]:
        """Return the sources of the live Application, if it exists."""
        return self.live_app.spec.sources if self.live_app else []


async def find_target(
    request: ApplicationRequest, side: ApplicationSide, server: ArgoCdServer, tools: AgentTools
) -> ApplicationTarget:
    """Look up the live Application by its proposed name, or by its current name if it's renamed."""
    started_at = tools.clock.now()
    live_app = await _find_live_app(server.client, side.application)
    if live_app is None and request.previous:
        previous = await read_unchecked_application(request.previous, tools, request.workspace_id)
        if previous.name != side.application.name:
            live_app = await _find_live_app(server.client, previous)
        if live_app is not None and not tools.settings.is_local:
            _require_same_project(live_app, side.application)

    if live_app is None:
        return ApplicationTarget(request, started_at, side, server, live_app=None)
    if not live_app.spec.sources:
        raise AgentRejected(f"the Application {live_app.name} has no source")

    masked = _replace_secrets_with_placeholders(live_app, side)
    return ApplicationTarget(
        request, started_at, side, server, live_app=masked, has_placeholders=masked != live_app
    )


async def _find_live_app(client: ArgoCD, desired: DesiredApplication) -> Application | None:
    """Return the live Application, or None. Raises AgentRejected if it may be hidden by RBAC.

    The server returns "not found" only to tokens that may see the project. All others get
    "forbidden", whether the Application exists or not (argo-cd#13000).
    """
    try:
        return await client.get_application(
            desired.name, project=desired.spec.project, namespace=desired.namespace
        )
    except NotFound:
        return await _find_in_other_projects(client, desired)
    except Forbidden as error:
        # A token that sees other Applications of the project would see this one too.
        visible = await client.list_applications(projects=[desired.spec.project])
        if visible and all(application.name != desired.name for application in visible):
            return None
        raise AgentRejected(
            f"cannot tell whether the Application {desired.name} exists: {error.message}; allow "
            f"the apiKey's account to get the applications of project {desired.spec.project}",
            reason="forbidden",
        ) from error


async def _find_in_other_projects(
    client: ArgoCD, desired: DesiredApplication
) -> Application | None:
    """Find the Application by name and namespace, in case the change moves it to a new project."""
    for application in await client.list_applications(name=desired.name):
        namespace = desired.namespace or get_argocd_namespace(application)
        if application.name == desired.name and application.metadata.namespace == namespace:
            return application
    return None


def _require_same_project(live_app: Application, desired: DesiredApplication) -> None:
    """Raise AgentRejected if a renamed Application was in another project.

    The old name can come from the deployed version, which API clients with the `recorder` role
    record. Without this check, they could name another project's Application and see its manifests.
    """
    if live_app.spec.project != desired.spec.project:
        raise AgentRejected(
            f"the deployed Application {live_app.name} is not in the project "
            f"{desired.spec.project}: with a Foretell server, rename an Application and change its "
            "project in separate steps"
        )


def _replace_secrets_with_placeholders(live_app: Application, side: ApplicationSide) -> Application:
    """Replace secrets in the live Application with the placeholders of the desired Application."""
    desired = side.application
    mask = partial(mask_deployed_secrets, placeholders=side.placeholders)

    desired_annotations = desired.document["metadata"].get("annotations")
    annotations = mask(live_app.metadata.annotations, desired_annotations)
    metadata = live_app.metadata.model_copy(update={"annotations": annotations})

    # The status repeats the sources. If only the spec were masked, it would look out of sync.
    sync = live_app.status.sync
    compared_to = ApplicationSpec(mask(sync.compared_to.fields, desired.spec.fields))
    sync = sync.model_copy(update={"compared_to": compared_to})
    status = live_app.status.model_copy(update={"sync": sync})

    spec = ApplicationSpec(mask(live_app.spec.fields, desired.spec.fields))
    return live_app.model_copy(update={"metadata": metadata, "spec": spec, "status": status})
