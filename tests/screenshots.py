"""Update the screenshots in docs/assets: `python -m tests.screenshots [comment] [pages]`.

Needs Chromium, and the fonts Inter and JetBrains Mono.
"""

import asyncio
import json
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import yaml
from markdown_it import MarkdownIt
from playwright.async_api import Page, async_playwright

from foretell.frozen import replace
from foretell.model.delivery import DeliveryStatus, ReportDelivery
from foretell.model.plan import PlanId
from foretell.server.store.embedded import EmbeddedPostgres
from foretell.server.store.migrate import migrate_async
from tests.support.git import run_git, write_files
from tests.support.paths import ROOT
from tests.support.server.api_harness import serve_locally
from tests.support.server.fleet import PULL_REQUEST, Fleet, open_fleet
from tests.support.terraform.cloud_harness import commit

ASSETS = ROOT / "docs" / "assets"
CHROMIUM = shutil.which("chromium") or shutil.which("chromium-headless-shell")
WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
        - name: web
          image: web:1.8.2
          ports: [{name: http, containerPort: 80}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: http}]}
"""
COMMENT_STYLE = """
body { margin: 0; font: 14px/1.5 Inter; color: #1f2328 }
article { border: 1px solid #d1d9e0; border-radius: 6px; padding: 0 16px 12px; background: #fff }
header { margin: 0 -16px; padding: 8px 16px; background: #f6f8fa; border-radius: 6px 6px 0 0 }
p, ul, table, blockquote { margin: 10px 0 }
blockquote { padding: 0 14px; border-left: 4px solid #cf222e }
blockquote:has(.warning) { border-color: #9a6700 }
.caution { color: #cf222e; font-weight: 500 }
.warning { color: #9a6700; font-weight: 500 }
code { font: 12px "JetBrains Mono"; background: #eff1f3; padding: 2px 4px; border-radius: 6px }
pre { background: #f6f8fa; padding: 12px 12px 0; overflow: hidden; max-height: 9lh }
pre code { background: none; padding: 0 }
.hunk { color: #8250df }
.added { color: #116329; background: #dafbe1 }
.removed { color: #82071e; background: #ffebe9 }
table { border-collapse: collapse }
th, td { border: 1px solid #d1d9e0; padding: 5px 12px }
"""


@asynccontextmanager
async def open_browser(dsn: str) -> AsyncIterator[tuple[Fleet, Page]]:
    """Start a server, and sign in as an admin."""
    await migrate_async(dsn)
    async with (
        open_fleet(dsn) as fleet,
        serve_locally(fleet.api.app) as address,
        async_playwright() as playwright,
    ):
        browser = await playwright.chromium.launch(executable_path=CHROMIUM)
        page = await browser.new_page(base_url=address, viewport={"width": 1360, "height": 720})
        token = fleet.api.tokens["admin"]
        await page.request.post("/login", form={"token": token}, headers={"Origin": address})
        yield fleet, page


async def plan_release(fleet: Fleet) -> str:
    """Plan two pushes for 200 clusters, and return the path of the second plan."""
    sizes = {"stage": 18, "ap-south": 33, "eu-central": 50, "eu-west": 40, "us-east": 50}
    names = [f"{region}-{n + 3:02}" for region, size in sizes.items() for n in range(size)]
    await fleet.put_clusters(dict.fromkeys(names, "common"))
    await fleet.plan(github=replace(PULL_REQUEST, sha="9f8e7d6c" * 5))
    await fleet.put_clusters(dict.fromkeys(names[9::33], "scaled") | {"eu-west-42": "slow"})
    path = await fleet.plan(github=PULL_REQUEST)

    # This server has no GitHub, and the page would lead with that failure.
    async with fleet.api.store.begin() as tx:
        plan = await tx.get_plan(PlanId(path.rpartition("/")[2]))
        assert plan is not None
        await tx.save_delivery(plan, ReportDelivery(DeliveryStatus.POSTED))
    return path


async def photograph_pages(data_dir: Path) -> None:
    async with (
        EmbeddedPostgres(data_dir, ephemeral=True) as dsn,
        open_browser(dsn) as (fleet, page),
    ):
        await page.goto(await plan_release(fleet))
        await page.screenshot(path=ASSETS / "page-plan.png", full_page=True)
        await page.emulate_media(color_scheme="dark")
        await page.get_by_role("link", name="limits.memory").first.click()
        await page.get_by_text("needs the admin role").click()
        await page.screenshot(path=ASSETS / "page-change-group.png")


def plan_fleet(directory: Path) -> str:
    """Return the comment for a new image on 200 clusters, with a mistake in two overlays."""
    sizes = {"production": 180, "edge": 12, "staging": 8}
    config = {"path": "overlays/{{ environment.name }}", "namespace": "shop"}
    inventory = {
        "jobAgents": [{"name": "kustomize", "type": "kustomize", "config": config}],
        "environments": [
            {"name": name, "resourceSelector": f"resource.kind == '{name}'"} for name in sizes
        ],
        "resources": [
            {"identifier": f"{name[0]}{n + 1:03}", "kind": name}
            for name, size in sizes.items()
            for n in range(size)
        ],
        "deployments": [{"name": "Shop"}],
    }
    overlay = "resources: [../../base]\n"
    files = {f"overlays/{name}/kustomization.yaml": overlay for name in sizes} | {
        "foretell.yaml": yaml.safe_dump(inventory),
        "base/web.yaml": WEB,
        "base/kustomization.yaml": "resources: [web.yaml]\n",
    }
    rename = {"op": "replace", "path": "/spec/template/spec/containers/0/ports/0/name"}
    patch = {"target": {"kind": "Deployment"}, "patch": json.dumps([rename | {"value": "web"}])}
    labels = {"tier": "edge"}
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}}}
    relabel = {"patch": json.dumps(yaml.safe_load(WEB.split("---")[0]) | {"spec": spec})}
    edits = {
        "base/web.yaml": WEB.replace("1.8.2", "1.9.0"),
        "overlays/edge/kustomization.yaml": overlay + yaml.safe_dump({"patches": [relabel]}),
        "overlays/staging/kustomization.yaml": overlay + yaml.safe_dump({"patches": [patch]}),
    }
    run_git(directory, "init")
    write_files(directory, files)
    base = commit(directory)
    write_files(directory, edits)
    head = commit(directory)
    foretell = Path(sys.executable).with_name("foretell")
    command = [str(foretell), "plan", "--base", base, "--head", head, "--output", "markdown"]
    process = subprocess.run(command, cwd=directory, stdout=subprocess.PIPE, text=True)
    assert process.returncode == 3, "the change should fail"
    return process.stdout


async def photograph_comment(directory: Path) -> None:
    """Render Foretell's Markdown in the style of a forge."""
    html = MarkdownIt().enable("table").render(plan_fleet(directory))
    for box in ("caution", "warning"):
        html = html.replace(f"[!{box.upper()}]", f'<span class="{box}">{box.capitalize()}</span>')
    for start, style in (("@@", "hunk"), (r"\+", "added"), ("-", "removed")):
        html = re.sub(
            rf'(?m)(^|"language-diff">)({start}.*)', rf'\1<span class="{style}">\2</span>', html
        )
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=CHROMIUM)
        page = await browser.new_page(viewport={"width": 980, "height": 400}, device_scale_factor=2)
        await page.set_content(
            f"<!doctype html><style>{COMMENT_STYLE}</style>"
            f"<article><header><b>foretell</b> commented</header>{html}</article>"
        )
        await page.locator("article").screenshot(path=ASSETS / "comment.png", omit_background=True)


if __name__ == "__main__":
    photographers = {"comment": photograph_comment, "pages": photograph_pages}
    for subject in sys.argv[1:] or photographers:
        with tempfile.TemporaryDirectory(prefix="foretell-screenshots-") as directory:
            asyncio.run(photographers[subject](Path(directory)))
