"""Foretell as a library, as docs/guides/python.md describes it."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

import foretell
from foretell.cli.app import run
from foretell.errors import ForetellError
from foretell.kubernetes.agent.base import KubernetesAgent
from tests.support.canary import assert_absent
from tests.support.everyday.plans import Shop, make_shop, validate_plan_output
from tests.support.kubernetes.gitops import CANARY, manifest
from tests.support.server.live_server import read_code_block

WEB = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec: {template: {spec: {containers: [{name: web, image: "web:1.0.0"}]}}}
"""
PAGE = "guides/python.md"


@pytest.fixture(autouse=True)
def shop(tmp_path: Path, monkeypatch, capsys) -> Shop:
    shop = make_shop(tmp_path, monkeypatch, capsys)
    shop.propose({"k8s/web.yaml": WEB}, {"k8s/web.yaml": WEB.replace("1.0.0", "1.0.1")})
    monkeypatch.chdir(tmp_path)
    return shop


def run_python(code: str) -> str:
    process = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True)
    assert (process.returncode, process.stderr) == (0, "")
    return process.stdout


@pytest.mark.slow
def test_the_examples_print_what_the_guide_says_and_nothing_else() -> None:
    expected = read_code_block(PAGE, "review neutral")
    assert run_python(read_code_block(PAGE, "foretell.plan(")) == expected
    assert run_python(read_code_block(PAGE, "foretell.plan_async(")) == "False\n"


def test_importing_the_package_imports_nothing_else() -> None:
    code = "import sys; known = set(sys.modules); import foretell; print(*set(sys.modules) - known)"
    assert run_python(code) == "foretell\n"


@pytest.mark.slow
def test_a_report_has_the_outputs_of_the_command_without_secrets(monkeypatch, capsys) -> None:
    Path("shop/k8s/secret.yaml").write_text(manifest("Secret", "db", stringData={"key": CANARY}))
    report = foretell.plan("shop")
    monkeypatch.chdir("shop")
    assert run(["plan", "-o", "markdown"]) == 0

    document = json.loads(report.to_json())
    validate_plan_output(document)
    assert document["headline"] == report.headline
    assert report.to_markdown().strip() == capsys.readouterr().out.strip()
    assert_absent(CANARY, report.to_json() + report.to_markdown())


@pytest.mark.slow
def test_by_default_it_compares_the_files_with_the_default_branch() -> None:
    Path("shop/k8s/web.yaml").write_text(WEB.replace("1.0.0", "2.0.0"))
    report = foretell.plan(Path("shop/k8s"))
    assert [item.summary for item in report.targets[0].resources] == ["image web:1.0.0 → web:2.0.0"]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"path": "shop/typo"}, "isn't a directory"),
        ({"path": "."}, "git"),
        ({"path": "shop", "base": "typo"}, "revision typo not found"),
        ({"path": "shop", "inventory": "typo.yaml"}, "no inventory at typo.yaml"),
    ],
)
def test_bad_input_raises_an_own_error(arguments: dict[str, Any], message: str) -> None:
    with pytest.raises(ForetellError, match=message):
        foretell.plan(**arguments)


async def test_in_an_event_loop_it_points_to_the_async_form() -> None:
    with pytest.raises(ForetellError, match="plan_async"):
        foretell.plan("shop")


@pytest.mark.slow
def test_a_crash_is_logged_and_not_printed(shop: Shop, caplog: pytest.LogCaptureFixture) -> None:
    async def crash(*_: object) -> None:
        raise KeyError("canary-" + "8Hq2v")

    shop.monkeypatch.setattr(KubernetesAgent, "plan", crash)
    report = foretell.plan("shop")
    assert report.risk is foretell.Risk.BLOCKED
    assert shop.capsys.readouterr() == ("", "")
    assert "plan.crashed" in caplog.text
    assert_absent("canary-8Hq2v", caplog.text + repr(report))
