"""A web page for each pull request of the fake GitHub, with its comments and checks."""

import re
from html import escape

from fastapi import FastAPI
from fastapi.responses import HTMLResponse
from markdown_it import MarkdownIt

from tests.support.services.github import FakeGithub

_STYLE = """
body { max-width: 55rem; margin: 1rem auto; padding: 0 1rem; font: 15px/1.5 sans-serif; }
article, td, th { padding: .3rem .8rem; border: 1px solid #d0d7de; }
article, pre { overflow-x: auto; }
table { border-collapse: collapse; }
pre { padding: .8rem; background: #f6f8fa; }
"""


def create_app(github: FakeGithub) -> FastAPI:
    app = FastAPI()
    markdown = MarkdownIt().enable("table")

    @app.get("/")
    async def list_pull_requests() -> HTMLResponse:
        paths = [f"{pull.repo.full_name}/pull/{pull.number}" for pull in github.pulls.values()]
        links = "".join(f'<li><a href="/{path}">{path}</a>' for path in paths)
        return HTMLResponse(f"<!doctype html><style>{_STYLE}</style><h1>Fake GitHub</h1>{links}")

    @app.get("/{owner}/{name}/pull/{number}")
    async def show_pull_request(owner: str, name: str, number: int) -> HTMLResponse:
        pull = github.pull(github.repo(f"{owner}/{name}"), number)
        title = escape(f"Fake GitHub: {owner}/{name}#{number}")
        parts = [f"<!doctype html><title>{title}</title><style>{_STYLE}</style><h1>{title}</h1>"]

        for comment in github.comments.values():
            if comment.repo is pull.repo and comment.number == number:
                # GitHub turns a marker such as `[!NOTE]` into the color of a quote.
                body = re.sub(r"\[![A-Z]+\]", "", comment.body)
                parts.append(f"<article>{markdown.render(body)}</article>")

        parts.append("<h2>Checks</h2>")
        newest = {
            check.name: check for check in github.checks.values() if check.head_sha == pull.sha
        }
        for check in newest.values():
            line = f"{check.name}: {check.output['title']} ({check.conclusion or 'in progress'})"
            parts.append(f"<div>{escape(line)}</div>")
        return HTMLResponse("".join(parts))

    return app
