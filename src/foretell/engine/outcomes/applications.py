"""Turn the parts of an agent's outcome into targets of the plan (ADR 26)."""

from foretell.engine.store.rows import PlannedApplication
from foretell.model.context import ApplicationResource, DispatchContext
from foretell.model.plan import ResourceId
from foretell.model.result import Done
from foretell.system.ids import derive_id


def list_applications(context: DispatchContext, done: Done) -> list[PlannedApplication]:
    """Return the applications that become targets, still without verdicts.

    If the inventory lists parts of the cluster, these are its resources. Otherwise, each
    application gets a resource with the identifier `CLUSTER/NAME`.
    """
    if context.applications or context.application:
        return [
            PlannedApplication(application, done.applications[application.name])
            for application in context.applications
            if application.name in done.applications
        ]
    resource = context.side.resource
    cluster = resource["identifier"]
    return [
        PlannedApplication(
            ApplicationResource(
                ResourceId(derive_id(resource["id"], name)), f"{cluster}/{name}", name
            ),
            outcome,
            cluster,
        )
        for name, outcome in done.applications.items()
    ]
