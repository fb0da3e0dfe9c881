"""Measure the page of a plan with 1,000 targets in Chromium."""

import asyncio
import re
import shutil
import statistics
import tempfile
from collections.abc import Iterator
from pathlib import Path

import httpx
from fastapi import FastAPI
from fastapi.responses import HTMLResponse
from playwright.async_api import async_playwright

from bench import Line
from bench.plan import create_inventory, request_plan, serve
from foretell.model.plan import make_page_path
from foretell.server.setup import open_backend
from foretell.system.http_server import serve_app
from foretell.system.settings import Settings

GOAL = 1.5
ROUNDS = 9
_COOKIE = "foretell_session"
_USABLE = """
window.usable = new Promise((resolve) => addEventListener("load", () =>
    requestAnimationFrame(() => setTimeout(() => resolve(performance.now())))));
"""
"""A page is usable after the first frame that follows its scripts."""


def run() -> Iterator[Line]:
    """Compare with a bare table of the same rows."""
    chromium = shutil.which("chromium") or shutil.which("chromium-headless-shell")
    if chromium is None:
        print("page-browser skipped: install chromium")
        return
    with tempfile.TemporaryDirectory(prefix="foretell-bench-") as data:
        yield asyncio.run(_measure(chromium, Path(data)))


async def _measure(chromium: str, data: Path) -> Line:
    async with open_backend(Settings(data_dir=data, port=0)) as backend:
        await create_inventory(backend)
        async with serve(backend) as client:
            path = make_page_path("bench", "api", (await request_plan(client)).json()["id"])
            token = client.headers["Authorization"].removeprefix("Bearer ")
            origin = str(client.base_url).rstrip("/")
            await client.post("/login", data={"token": token}, headers={"Origin": origin})
            page = await client.get(f"{path}?view=targets")
            return await _measure_browser(chromium, page, client.cookies[_COOKIE])


async def _measure_browser(chromium: str, page: httpx.Response, session: str) -> Line:
    rows = page.text[page.text.index("<thead") : page.text.index("</table>")]
    cells = re.sub(
        r"<(/?t[rdh])\b[^>]*>|<[^>]*>", lambda tag: f"<{tag[1]}>" if tag[1] else "", rows
    )
    table = FastAPI()
    table.get("/")(lambda: HTMLResponse(f"<!doctype html><table>{cells}</table>"))
    async with serve_app(table, "127.0.0.1", 0) as origin:
        times: dict[str, list[float]] = {str(page.url): [], origin: []}
        async with async_playwright() as playwright:
            browser = await playwright.chromium.launch(
                executable_path=chromium, args=["--disable-gpu"]
            )
            tab = await browser.new_page()
            await tab.context.add_cookies(
                [{"name": _COOKIE, "value": session, "url": str(page.url)}]
            )
            await tab.add_init_script(_USABLE)
            for url in [*times] * ROUNDS:
                await tab.goto("about:blank")
                await tab.goto(url)
                times[url].append(await tab.evaluate("usable"))
                assert await tab.locator("tr").count() == cells.count("<tr>")
    ours, bare = map(statistics.median, times.values())
    note = f"the table of targets: {ours:.0f} ms\na bare table: {bare:.0f} ms"
    return Line("page-browser", ours / bare, GOAL, note)
