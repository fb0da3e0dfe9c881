"""The fake GitHub's pull request page in Chromium."""

from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
from axe_playwright_python.async_playwright import Axe  # type: ignore[import-untyped]
from playwright.async_api import Page, async_playwright

from foretell.system.net.http_server import serve_app
from tests.demo.pull_request_page import create_app
from tests.support.services.github import FakeGithub
from tests.support.services.github.models import Check

HOSTILE = '"><script>a()</script><img src=x onerror=a()><details ontoggle=a()> [a](javascript:a())'
MARKDOWN = f"""<!-- kiwi-7391-lantern -->
> [!CAUTION]
> {HOSTILE}

<details open>
<summary>Diff {HOSTILE}</summary>

```diff
@@ web @@
-old
+{HOSTILE}
```

</details>
"""


@pytest.fixture
async def page(real_tool: Callable[[str], Path]) -> AsyncIterator[Page]:
    github = FakeGithub()
    repo = github.add_repository("acme/shop")
    pull = github.add_pull("acme/shop", 1, "1" * 40)
    github.add_comment("acme/shop", 1, "mallory", HOSTILE)
    annotation = {"path": "web/Chart.yaml", "start_line": 7, "annotation_level": "warning"}
    github.checks[1] = Check(
        id=1,
        repo=repo,
        app=1,
        head_sha=pull.sha,
        name=HOSTILE,
        started_at=None,
        conclusion="failure",
        details_url="javascript:a()",
        output={"title": HOSTILE, "summary": "**1 of 2** targets", "text": MARKDOWN},
        annotations=[annotation | {"title": HOSTILE, "message": f"*plain* {HOSTILE}"}],
    )
    async with serve_app(create_app(github), "127.0.0.1", 0) as url, async_playwright() as driver:
        browser = await driver.chromium.launch(executable_path=real_tool("chromium"))
        page = await browser.new_page(viewport={"width": 390, "height": 800})
        await page.goto(f"{url}/acme/shop/pull/1")
        yield page
        await browser.close()


async def test_a_check_shows_its_output_and_annotations_but_no_hostile_html(page: Page) -> None:
    assert await page.locator("h3").all_inner_texts() == [HOSTILE, "Details", "Annotations"]
    assert await page.inner_text("strong") == "1 of 2"
    assert await page.inner_text("details details .removed") == "-old\n"
    assert (await page.inner_text(".annotation")).splitlines() == [
        "Warning on line 7 in web/Chart.yaml",
        HOSTILE,
        f"*plain* {HOSTILE}",
    ]
    assert await page.locator("script, img, [ontoggle], [href^=javascript]").count() == 0
    assert "kiwi-7391-lantern" not in await page.content()


async def test_the_page_is_accessible_on_a_phone(page: Page) -> None:
    assert await page.evaluate("document.documentElement.scrollWidth") == 390
    for scheme in ("light", "dark"):
        await page.emulate_media(color_scheme=scheme)
        results = await Axe().run(page)
        assert results.violations_count == 0, results.generate_report()
