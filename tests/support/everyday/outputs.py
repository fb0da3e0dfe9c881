"""Print one plan in every format."""

import asyncio

from foretell.cli.app import run
from foretell.cli.shared.options import Output
from foretell.cli.shared.output import write_report
from foretell.model.status.commit_report import CommitReport
from tests.support.everyday.plans import Shop


async def print_all_formats(shop: Shop, exit_code: int = 0) -> str:
    """Plan once on a laptop, and return the log and the report in every format."""
    written: list[Output] = []

    def write_all_formats(report: CommitReport, _: Output) -> None:
        for output in Output:
            write_report(report, output)
            written.append(output)

    arguments = ["plan", "--base=main", "--head=HEAD", "--no-validate"]
    with shop.monkeypatch.context() as patch:
        patch.setattr("foretell.cli.shared.output.write_report", write_all_formats)
        assert await asyncio.to_thread(run, arguments) == exit_code
    assert written == list(Output)
    return "".join(shop.capsys.readouterr())
