"""Turn an agent's response into verdicts, which decide whether a pull request's check passes.

A response is either `Done`, with diffs, or a `FinalStatus`, if the agent failed or couldn't plan.
Verdicts come from the team's policy rules and from findings. Each application of a cluster gets its
own.

Local plans and the server both use this module, so they reach the same verdicts.
"""

from collections.abc import Sequence

from foretell.engine.outcomes.assumptions import apply_assumption
from foretell.engine.outcomes.rule_selection import find_environment
from foretell.engine.outcomes.rules import PolicyGate
from foretell.engine.planned import FinalStatus, PlannedApplication
from foretell.frozen import Frozen, replace
from foretell.model.inputs.context import ApplicationResource
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import Policy
from foretell.model.names import TargetNames
from foretell.model.plan import ResourceId
from foretell.model.results.evidence import TARGET_ENVIRONMENT
from foretell.model.results.result import Done, require_proof_of_no_changes
from foretell.model.verdict import Verdict, evaluate_findings
from foretell.system.ids import derive_id


class EvaluatedResponse(Frozen):
    """A response that is ready to save. `verdicts` doesn't include those of the applications."""

    response: Done | FinalStatus
    verdicts: tuple[Verdict, ...]
    applications: Sequence[PlannedApplication] = ()


async def evaluate_response(
    gate: PolicyGate | None,
    policies: Sequence[Policy],
    context: DispatchContext,
    response: Done | FinalStatus,
) -> EvaluatedResponse:
    """Evaluate the rules and the findings. `gate` may be None if there are no policies."""
    response = apply_assumption(context, response)
    applications: list[PlannedApplication] = []
    if isinstance(response, Done):
        response = require_proof_of_no_changes(response)
        response = _add_display_names(response, context)
        context = replace(context, observed_version=response.observed_version)
        applications = _list_applications(context, response)

    rule_verdicts: tuple[Verdict, ...] = ()
    if policies:
        assert gate is not None, "plans with policies need a rule engine"
        rule_verdicts, applications = await gate.evaluate_outcome(
            policies, context, response, applications
        )
    if isinstance(response, FinalStatus):
        return EvaluatedResponse(response, rule_verdicts)

    evaluated_applications = []
    for application in applications:
        done = application.done
        verdicts = (*evaluate_findings(done.results, done.diagnostics), *application.verdicts)
        evaluated_applications.append(replace(application, verdicts=verdicts))

    verdicts = (*evaluate_findings(response.results, response.diagnostics), *rule_verdicts)
    return EvaluatedResponse(response, verdicts, evaluated_applications)


def _list_applications(context: DispatchContext, done: Done) -> list[PlannedApplication]:
    """Return the applications that become targets, still without verdicts.

    An agent plans a whole cluster at once, and returns an outcome for each application in it, such
    as an Argo CD Application or a Flux Kustomization.
    """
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
        shown_environment = outcome.environments[0] if outcome.environments else TARGET_ENVIRONMENT
        environment = find_environment(context, shown_environment)
        if environment and outcome.names:
            outcome = replace(outcome, names=replace(outcome.names, destination=environment.name))
        applications.append(
            PlannedApplication(resource, outcome, cluster_identifier, environment=environment)
        )
    return applications


def _add_display_names(done: Done, context: DispatchContext) -> Done:
    """Add the display names that auto-discovery has stored in the resource's metadata."""
    names = TargetNames.from_metadata(context.side.resource.get("metadata", {}))
    if names is None:
        return done
    applications = {
        name: replace(application, names=names) for name, application in done.applications.items()
    }
    return replace(done, names=names, applications=applications)
