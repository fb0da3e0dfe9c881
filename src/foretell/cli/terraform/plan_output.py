"""Format a Terraform plan as text, Markdown, HTML or JSON. Nothing here masks secrets."""

from collections.abc import Sequence
from enum import StrEnum
from typing import Final

import msgspec

from foretell.model.finding import Finding
from foretell.report.document.encoding import make_finding_documents
from foretell.report.sections.findings import describe_findings
from foretell.report.terminal import make_console
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.plan_text import format_plan_text
from foretell.terraform.plan.report import format_markdown, make_summary
from foretell.terraform.plan.value_diff.hcl import Line
from foretell.terraform.plan.verdict import PlanVerdict

_COLORS: Final = {
    **dict.fromkeys(("+", "+/.", "./+"), 32),  # green
    **dict.fromkeys(("-", "-/+", "+/-", "?"), 31),  # red
    "~": 33,  # yellow
    "<=": 36,  # cyan
    "#": 1,  # bold
}
"""The ANSI color for each symbol that can start a line of a plan, such as `+` for create."""


class ShowOutput(StrEnum):
    """The output formats of `tfplan show`."""

    TEXT = "text"
    MARKDOWN = "markdown"
    HTML = "html"
    JSON = "json"


def format_plan(
    plan: ParsedPlan, verdict: PlanVerdict, output: ShowOutput, findings: Sequence[Finding] = ()
) -> str:
    """Return the plan in an output format. The caller must have redacted `plan`."""
    match output:
        case ShowOutput.TEXT:
            return _format_text(plan, verdict, findings)
        case ShowOutput.MARKDOWN:
            return format_markdown(plan, verdict, findings)
        case ShowOutput.HTML:
            from foretell.terraform.html import render_terraform_file

            return render_terraform_file(plan, verdict, findings) + "\n"
        case ShowOutput.JSON:
            summary = msgspec.json.encode(
                {**make_summary(plan, verdict), "findings": make_finding_documents(findings)}
            )
            return msgspec.json.format(summary).decode() + "\n"


def _format_text(plan: ParsedPlan, verdict: PlanVerdict, findings: Sequence[Finding]) -> str:
    console = make_console()
    use_colors = console.color_system is not None and not console.no_color
    format_line = _color_line if use_colors else Line.format_plain

    findings_text = "".join(
        f"{finding}\n{finding.block}".rstrip() + "\n\n" for finding in describe_findings(findings)
    )
    plan_text = format_plan_text(plan, verdict, format_line)
    return f"{findings_text}{plan_text}\nVerdict: {verdict.category}\n"


def _color_line(line: Line) -> str:
    """Add ANSI colors to a line. The library `rich` is too slow for 100,000 lines."""
    color = _COLORS.get(line.sign or "")
    return f"\x1b[{color}m{line.format_plain()}\x1b[0m" if color else line.format_plain()
