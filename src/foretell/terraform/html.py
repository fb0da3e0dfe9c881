"""Render a Terraform plan as an HTML file, for `foretell tfplan show`."""

from collections.abc import Sequence

from foretell.model.finding import Finding
from foretell.report.html.files import render_file
from foretell.report.sections.cells import CellPart
from foretell.report.sections.findings import describe_findings
from foretell.report.sections.object_table import CHANGE_COLUMNS
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.plan_text import format_counts, list_replacements
from foretell.terraform.plan.report import list_lines_with_anchors, list_rows_with_anchors
from foretell.terraform.plan.verdict import PlanVerdict


def render_terraform_file(
    plan: ParsedPlan, verdict: PlanVerdict, findings: Sequence[Finding] = ()
) -> str:
    """Return a masked Terraform plan as an HTML document."""
    replacements = [CellPart(address, note=reason) for address, reason in list_replacements(plan)]
    return render_file(
        "terraform.html",
        highlights={"Replaced": replacements} if replacements else {},
        findings=describe_findings(findings),
        verdict=verdict.category.value,
        counts=format_counts(verdict),
        columns=CHANGE_COLUMNS,
        rows=list(list_rows_with_anchors(plan)),
        lines=list_lines_with_anchors(plan, verdict),
    )
