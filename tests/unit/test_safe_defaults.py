"""Nobody gets trust, or skips a check, by omitting an argument."""

from collections.abc import Callable
from inspect import Parameter, signature

import pytest

from foretell.engine.local import make_tools, open_runner
from foretell.engine.outcomes.rules import PolicyGate
from foretell.engine.planned import PlanInputs
from foretell.model.status.commit_report import CommitReport, Risk
from foretell.planning.commit import plan_commit
from foretell.planning.planner import Planner
from foretell.planning.risk import assess_risk
from foretell.system.git.checkouts import Checkouts
from foretell.system.net.allowed_servers import Network
from foretell.system.net.http import HttpOptions
from foretell.terraform.execution.operations import RunRequest


@pytest.mark.parametrize(
    ("function", "name"),
    [
        (RunRequest, "check"),
        (plan_commit, "trust"),
        (open_runner, "trust"),
        (make_tools, "trust"),
        (PlanInputs, "authority"),
        (Planner, "policies"),
        (PolicyGate, "isolation"),
        (Checkouts, "roots"),
        (Checkouts, "network"),
        (HttpOptions, "network"),
        (Network, "private_hosts"),
    ],
)
def test_the_argument_is_required(function: Callable[..., object], name: str) -> None:
    assert signature(function).parameters[name].default is Parameter.empty


def test_a_report_is_partial_by_default() -> None:
    assert assess_risk(CommitReport("v1", ())) is Risk.UNKNOWN
    assert assess_risk(CommitReport("v1", (), is_whole=True)) is Risk.REVIEW
