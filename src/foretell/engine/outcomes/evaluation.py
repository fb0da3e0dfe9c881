"""Make the verdicts on an agent's response. That happens once, here, in memory and on a server."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from foretell.engine.outcomes.applications import list_applications
from foretell.engine.outcomes.assumptions import apply_assumption
from foretell.engine.outcomes.rules import PolicyGate
from foretell.engine.store.rows import FinalStatus, PlannedApplication
from foretell.model.context import DispatchContext
from foretell.model.finding import Amendment, sort_findings
from foretell.model.inventory import Policy
from foretell.model.names import TargetNames
from foretell.model.result import Done
from foretell.model.verdict import Verdict, evaluate_findings


@dataclass(frozen=True, slots=True)
class EvaluatedResponse:
    """A response as it's saved, its verdicts, and its applications with theirs."""

    response: Done | FinalStatus
    verdicts: tuple[Verdict, ...]
    applications: Sequence[PlannedApplication] = ()


async def evaluate_response(
    gate: PolicyGate | None,
    policies: Sequence[Policy],
    context: DispatchContext,
    response: Done | FinalStatus,
) -> EvaluatedResponse:
    """Return the verdicts of the findings and of the rules. Only `policies` need a `gate`."""
    response = apply_assumption(context, response)
    if isinstance(response, Done):
        response = _add_names(response, context)
        context = replace(context, observed_version=response.observed_version)
    applications = list_applications(context, response) if isinstance(response, Done) else []

    rule_verdicts: tuple[Verdict, ...] = ()
    if policies:
        assert gate is not None, "plans with policies need a rule engine"
        rule_verdicts, applications = await gate.evaluate_outcome(
            policies, context, response, applications
        )
    if isinstance(response, FinalStatus):
        return EvaluatedResponse(response, rule_verdicts)

    # The findings come second, so that a revert doesn't get past a rule that reads them.
    evaluated_applications = []
    for application in applications:
        done = _amend_findings(
            application.done, application.resource.identifier, context.amendments
        )
        verdicts = (*evaluate_findings(done.results, done.diagnostics), *application.verdicts)
        evaluated_applications.append(replace(application, done=done, verdicts=verdicts))
    done = _amend_findings(response, context.side.resource["identifier"], context.amendments)
    verdicts = (*evaluate_findings(done.results, done.diagnostics), *rule_verdicts)
    return EvaluatedResponse(done, verdicts, evaluated_applications)


def _add_names(done: Done, context: DispatchContext) -> Done:
    names = TargetNames.from_metadata(context.side.resource.get("metadata", {}))
    if names is None:
        return done
    applications = {
        name: replace(application, names=names) for name, application in done.applications.items()
    }
    return replace(done, names=names, applications=applications)


def _amend_findings(done: Done, identifier: str, amendments: Sequence[Amendment]) -> Done:
    replacements = {
        item.finding: item.replacement for item in amendments if item.identifier == identifier
    }
    if not replacements:
        return done
    results = []
    for result in done.results:
        findings = [replacements.get(finding, finding) for finding in result.findings]
        results.append(replace(result, findings=sort_findings(findings)))
    return replace(done, results=tuple(results))
