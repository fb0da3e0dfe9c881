"""Write reports to standard output, as a table, Markdown, HTML or JSON."""

import sys
from typing import Any

from foretell.cli.shared.options import Output
from foretell.model.status.commit_report import CommitReport
from foretell.report.terminal import make_console, print_report
from foretell.text.invisible import escape_invisible


def write_report(report: CommitReport, output: Output) -> None:
    """Write the report to standard output."""
    # Each format is imported only when it's needed, because the imports are slow.
    match output:
        case Output.JSON:
            from foretell.report.document.encoding import make_commit_document

            write_json(make_commit_document(report))
        case Output.MARKDOWN:
            from foretell.report.markdown.commit import format_commit_comment

            write(format_commit_comment(report).rstrip("\n"))
        case Output.HTML:
            from foretell.report.html.files import render_plan_file

            write(render_plan_file(report))
        case Output.TABLE:
            print_report(make_console(), report)


def write_stored_plan(report: CommitReport, output: Output) -> None:
    """Write a plan that is stored on a server.

    Unlike in `write_report`, JSON is the API's document for one plan. Markdown is the comment for
    one deployment, unless the report also lists the changed files of the commit.
    """
    (plan,) = report.plans
    match output:
        case Output.JSON:
            from foretell.report.document.encoding import encode_report

            write(escape_invisible(encode_report(plan, commit=report).decode()))
        case Output.MARKDOWN if not report.lists_files:
            from foretell.report.markdown.comment import format_comment

            write(format_comment(plan).rstrip("\n"))
        case _:
            write_report(report, output)


def write_json(document: Any) -> None:
    """Write a JSON document to standard output, with invisible characters escaped."""
    from foretell.report.document.encoding import encode

    write(escape_invisible(encode(document).decode()))


def write(text: str) -> None:
    """Write `text` and a newline to standard output."""
    sys.stdout.write(text + "\n")
    sys.stdout.flush()
