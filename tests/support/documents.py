"""Read JSON output back."""

from collections.abc import Mapping
from typing import Any

from foretell.model.status.plan_report import PlanReport
from foretell.report.document.decoding import read_commit_report


def read_report(body: Mapping[str, Any]) -> PlanReport:
    (plan,) = read_commit_report(body).plans
    return plan
