"""Give each application of a cluster its own entry, or *target*, in the plan (ADR 26).

An agent plans a whole cluster at once, and returns an outcome for each application in it, such as
an Argo CD Application or a Flux Kustomization.
"""

from foretell.engine.planned import PlannedApplication
from foretell.model.context import ApplicationResource, DispatchContext
from foretell.model.plan import ResourceId
from foretell.model.result import Done
from foretell.system.ids import derive_id


def list_applications(context: DispatchContext, done: Done) -> list[PlannedApplication]:
    """Return the applications that become targets, still without verdicts."""
    # If the inventory lists applications as resources, only those become targets.
    if context.applications or context.application:
        return [
            PlannedApplication(application, done.applications[application.name])
            for application in context.applications
            if application.name in done.applications
        ]

    cluster = context.side.resource
    cluster_identifier = cluster["identifier"]
    applications = []
    for name, outcome in done.applications.items():
        resource = ApplicationResource(
            id=ResourceId(derive_id(cluster["id"], name)),
            identifier=f"{cluster_identifier}/{name}",
            name=name,
        )
        applications.append(PlannedApplication(resource, outcome, cluster=cluster_identifier))
    return applications
