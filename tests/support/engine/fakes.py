"""Fakes of the interfaces that the engine uses: installed agents, a rule engine and a reporter."""

from collections.abc import Mapping, Sequence

from foretell.engine.agent.interface import Agent
from foretell.errors import Problem
from foretell.model.delivery import DeliveryStatus, ReportDelivery
from foretell.model.plan import JsonObject, Plan
from foretell.model.status.plan_report import PlanReport
from foretell.model.verdict import Rule, Verdict, VerdictStatus
from foretell.server.store.reports import Head


class FakeAgents:
    """A registry of these agents; `broken` maps entry points that failed to load to errors."""

    def __init__(self, *agents: Agent, broken: Mapping[str, str] | None = None) -> None:
        self._agents = {agent.type: agent for agent in agents}
        self._broken = dict(broken or {})

    def find(self, type: str) -> Agent | None:
        """Return the agent of this type, or None."""
        return self._agents.get(type)

    def list_types(self) -> Sequence[str]:
        """Return the types in alphabetical order."""
        return sorted(self._agents)

    def list_problems(self) -> Mapping[str, str]:
        """Return the entry points that failed to load."""
        return self._broken


class ScriptedValidator:
    """A rule engine that returns the verdict in `verdicts` for a rule's name, or else passes it.

    It raises `errors` first, one per call. `documents` records the inputs.
    """

    def __init__(self, verdicts: Mapping[str, Verdict] | None = None, *errors: Exception) -> None:
        self._verdicts = dict(verdicts or {})
        self._errors = list(errors)
        self.documents: list[JsonObject] = []

    async def check(self, rules: Sequence[Rule]) -> Sequence[Problem]:
        """Accept every rule."""
        return ()

    async def evaluate(self, rules: Sequence[Rule], document: JsonObject) -> Sequence[Verdict]:
        """Return one verdict per rule, in the same order."""
        self.documents.append(document)
        if self._errors:
            raise self._errors.pop(0)
        return [self._verdicts.get(rule.name) or _make_passed_verdict(rule) for rule in rules]


def _make_passed_verdict(rule: Rule) -> Verdict:
    return Verdict(rule.policy, rule.name, VerdictStatus.PASSED, rule.mandatory)


class RecordingReporter:
    """A reporter that records its calls in `calls`. It raises `errors` first, one per call."""

    def __init__(self, *errors: Exception) -> None:
        self._errors = list(errors)
        self.calls: list[tuple[Plan, PlanReport]] = []

    async def report(self, plan: Plan, report: PlanReport) -> ReportDelivery:
        """Record the report, or raise the next error."""
        if self._errors:
            raise self._errors.pop(0)
        self.calls.append((plan, report))
        return ReportDelivery(DeliveryStatus.POSTED)

    async def report_head(self, head: Head) -> dict[str, ReportDelivery]:
        """Fail: tests of the webhook's reports use the real reporter."""
        raise AssertionError(f"{head} is from the webhook")
