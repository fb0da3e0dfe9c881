"""People sign in to the installed server with Gitea, in Chromium."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

from playwright.async_api import Page, async_playwright, expect

from tests.support.forges.gitea_server import OWNER, PASSWORD, VISITOR, Gitea
from tests.support.processes import find_free_ports
from tests.support.server.installation import (
    make_inventory,
    open_installation,
    put_inventory,
    request_plan,
)

TIMEOUT_MS = 60_000
RULE = {"name": "freeze", "rego": 'package foretell\ndeny contains "frozen"'}
POLICY = {"name": "gate", "rules": [{"planValidationOpa": RULE}], "overrides": {"role": "admin"}}
expect.set_options(timeout=TIMEOUT_MS)


async def sign_in(page: Page, url: str, user: str) -> None:
    await page.context.clear_cookies()
    await page.goto(url)
    await page.get_by_role("link", name="Sign in with 127.0.0.1").click()
    await page.locator("#user_name").fill(user)
    await page.locator("#password").fill(PASSWORD)
    await page.keyboard.press("Enter")
    await page.get_by_role("button", name="Authorize Application").click()


async def test_a_member_of_a_team_overrides_and_others_are_refused(
    gitea: Gitea, real_tool: Callable[[str], Path], database: str
) -> None:
    (port,) = find_free_ports(1)
    url = f"http://localhost:{port}"  # another site than Gitea, so that SameSite applies
    gitea.call("POST", "orgs", username="acme")
    client: Any = {"name": "Foretell", "redirect_uris": [f"{url}/login/callback"]}
    client = gitea.call("POST", "user/applications/oauth2", confidential_client=True, **client)
    grants = [{"group": "acme:owners", "workspace": "shop", "role": "admin"}]
    with open_installation() as installation:
        installation.env |= {
            "FORETELL_DATABASE_URL": database,
            "FORETELL_SECRET_KEY": "k" * 32,
            "FORETELL_OPA": str(real_tool("opa")),
            "FORETELL_LOG_LEVEL": "debug",
            "FORETELL_PUBLIC_URL": url,
            "FORETELL_SIGN_IN_ISSUER": gitea.url,
            "FORETELL_SIGN_IN_CLIENT_ID": client["client_id"],
            "FORETELL_SIGN_IN_CLIENT_SECRET": client["client_secret"],
            "FORETELL_SIGN_IN_GRANTS": json.dumps(grants),
        }
        server = installation.serve("--port", str(port))
        put_inventory(server, make_inventory(targets=1) | {"policies": [POLICY]})
        plan = request_plan(server, wait=60)
        plan_url = f"{url}/w/shop/web/plans/{plan['id']}?group={plan['targets'][0]['id']}"

        async with async_playwright() as playwright:
            tool = real_tool("chromium")
            browser = await playwright.chromium.launch(executable_path=tool, args=["--disable-gpu"])
            page = await browser.new_page()
            page.set_default_timeout(TIMEOUT_MS)
            await sign_in(page, plan_url, VISITOR)
            await expect(page.get_by_role("alert")).to_contain_text("mallory is in no group")

            await sign_in(page, plan_url, OWNER)
            dialog = page.get_by_role("dialog")
            await dialog.get_by_text("needs the admin role").click()
            await dialog.get_by_label("Reason").fill("hotfix")
            await dialog.get_by_role("button", name="Override").click()
            await expect(dialog).to_contain_text("overridden by alice: hotfix")
            await page.goto(url)
            await page.get_by_role("button", name="Sign out").click()
            await expect(page.get_by_role("heading", name="Sign in")).to_be_visible()
            await browser.close()

        log = server.log.read_text()
    assert '"person": "alice"' in log
    assert [text for text in (client["client_secret"], "eyJ", "code=") if text in log] == []
