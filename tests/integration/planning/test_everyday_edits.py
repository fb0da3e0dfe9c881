"""One cell of the table of everyday edits. `tests/real/planning` has the rest."""

import pytest

from foretell.system.toolchain import HELM, KUSTOMIZE
from tests.support.everyday.plans import make_shop
from tests.support.everyday.table import FAST_CELL, check_cell
from tests.support.tools.downloads import find_tool


@pytest.fixture
def _tools(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FORETELL_HELM", str(find_tool(HELM)))
    monkeypatch.setenv("FORETELL_KUSTOMIZE", str(find_tool(KUSTOMIZE)))


@pytest.mark.usefixtures("_tools")
async def test_everyday_edit(database: str, tmp_path, monkeypatch, capsys) -> None:
    await check_cell(make_shop(tmp_path, monkeypatch, capsys), database, *FAST_CELL)
