"""docs/guides/request-a-plan.md shows the real responses of `foretell serve --demo`."""

import json
import os
import re
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

import httpx

from tests.support.paths import ROOT
from tests.support.server.installation import Installation, Server, open_installation
from tests.support.server.live_server import matches_server_output
from tests.support.waiting import TIMEOUT
from tests.support.walkthrough import Terminal

PAGE = ROOT / "docs/guides/request-a-plan.md"
EXAMPLE = re.compile(r"(?s)(?:<!-- exit code (\d) -->\n)?```sh\n([^`]*)```\n\n```\w+\n(.*?)```")


def check_link_signs_in_once(link: str) -> None:
    with httpx.Client(follow_redirects=True, trust_env=False, timeout=TIMEOUT) as browser:
        page = browser.get(link).raise_for_status()
        assert "Storefront" in page.text
        assert browser.get(f"{page.url}/events").text.endswith("event: end\n\n")
        assert "two-replicas" in browser.get(page.url).text
    assert httpx.get(link, trust_env=False, timeout=TIMEOUT).status_code == 403


def start_demo(installation: Installation) -> tuple[Server, str]:
    """Start the server, follow its link, and return it with its advice."""
    server, advice = installation.serve("--demo"), ""
    for line in server.process.stdout or ():
        advice += line
        if "Ctrl-C" in line:
            break
    (link,) = re.findall(r"http://\S+/login\S+", advice)
    check_link_signs_in_once(link)
    assert link.partition("code=")[2].partition("&")[0] not in server.log.read_text()
    return server, advice


def test_the_examples_have_the_real_output_and_the_demo_starts_again(
    real_tool: Callable[[str], Path], cache_with_opa: Path, tmp_path: Path
) -> None:
    examples = EXAMPLE.findall(PAGE.read_text().partition("## Record deployments")[0])
    assert len(examples) == 6

    terminal = Terminal(tmp_path, tools=())
    with open_installation() as installation:
        installation.env |= {
            "PATH": f"{real_tool('helm4').parent}:{os.environ['PATH']}",
            "FORETELL_CACHE_DIR": str(cache_with_opa),
            "FORETELL_LOG_FORMAT": "console",
        }
        server, advice = start_demo(installation)
        terminal.run("".join(re.findall(r"(?m)^ *export .*\n", advice)))
        for exit_code, commands, printed in examples:
            # The terminal keeps only exported variables between blocks.
            output = terminal.run("set -a\n" + commands, int(exit_code or 0))
            assert matches_server_output(printed, output), output

        server.process.send_signal(signal.SIGINT)
        server.process.wait(TIMEOUT)

        _, advice = start_demo(installation)
        (curl,) = re.findall(r"(?s)curl .*?\n\n", advice)
        plan = json.loads(subprocess.check_output(["sh", "-c", curl]))
        assert plan["status"] == "computing" or plan["summary"]["violations"] == 4
