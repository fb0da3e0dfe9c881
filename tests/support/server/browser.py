"""Fixtures for pages in Chromium. A script error or a violation of the CSP fails the test."""

from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest_asyncio
from playwright.async_api import Browser, Page, async_playwright, expect

from tests.support.server.api_harness import serve_locally
from tests.support.server.fleet import Fleet, open_fleet

TIMEOUT_MS = 60_000
expect.set_options(timeout=TIMEOUT_MS)


@pytest_asyncio.fixture(loop_scope="module")
async def fleet(database: str) -> AsyncIterator[Fleet]:
    async with open_fleet(database) as opened:
        yield opened


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def browser(find_real_tool: Callable[[str], Path]) -> AsyncIterator[Browser]:
    tool = find_real_tool("chromium")
    async with async_playwright() as playwright:
        launched = await playwright.chromium.launch(executable_path=tool, args=["--disable-gpu"])
        yield launched
        await launched.close()


@pytest_asyncio.fixture(loop_scope="module")
async def page(fleet: Fleet, browser: Browser) -> AsyncIterator[Page]:
    """A tab with its own cookies and storage, in which an admin is signed in."""
    async with serve_locally(fleet.api.app) as address:
        tab = await browser.new_page(
            base_url=address, permissions=["clipboard-read", "clipboard-write"]
        )
        tab.set_default_timeout(TIMEOUT_MS)
        errors, messages, requests = [], [], []
        tab.on("pageerror", lambda error: errors.append(error))
        tab.on("console", lambda message: messages.append(message.text))
        tab.on("request", lambda request: requests.append(request.url))
        form = {"token": fleet.api.tokens["admin"]}
        await tab.request.post("/login", form={**form}, headers={"Origin": address})
        yield tab
        await tab.close()
    assert not errors
    assert not [text for text in messages if "Content Security Policy" in text]
    assert all(url.startswith((address, "file:")) for url in requests)


async def fits_screen(page: Page) -> bool:
    return await page.locator("html, dialog[open], #diffs").evaluate_all(
        "boxes => boxes.every(box => box.scrollWidth <= box.clientWidth)"
    )
