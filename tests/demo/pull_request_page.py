"""A web page for each pull request of the fake GitHub, with its comments and checks.

As on GitHub, a comment and a check's summary and text are Markdown with a few HTML tags. A check's
name, title and annotations are plain text.
"""

import re
from collections.abc import Sequence
from html import escape
from pathlib import Path

from fastapi import FastAPI
from fastapi.responses import HTMLResponse
from jinja2 import Environment, FileSystemLoader
from markdown_it import MarkdownIt
from markdown_it.token import Token

from tests.support.services.github import FakeGithub
from tests.support.services.github.models import Check

_HEADERS = {"Content-Security-Policy": "default-src 'none'; style-src 'unsafe-inline'"}
_HTML_COMMENT = re.compile(r"<!--.*?-->", re.DOTALL)
_FORBIDDEN_TAG_START = re.compile(r"<(?!/?(?:details|summary|sub|code|b|br)>|details open>)")
_ALERT = re.compile(r"<blockquote>\n<p>\[!(NOTE|TIP|IMPORTANT|WARNING|CAUTION)\]")
_DIFF_CLASSES = {"+": "added", "-": "removed", "@": "hunk"}


def create_app(github: FakeGithub) -> FastAPI:
    app = FastAPI()
    templates = Environment(loader=FileSystemLoader(Path(__file__).parent), autoescape=True)
    templates.filters["markdown"] = render_markdown
    template = templates.get_template("pull_request_page.html")

    @app.get("/")
    async def list_pull_requests() -> HTMLResponse:
        paths = [f"{pull.repo.full_name}/pull/{pull.number}" for pull in github.pulls.values()]
        return HTMLResponse(template.render(title="pull requests", paths=paths), headers=_HEADERS)

    @app.get("/{owner}/{name}/pull/{number}")
    async def show_pull_request(owner: str, name: str, number: int) -> HTMLResponse:
        repository = f"{owner}/{name}"
        pull = github.pull(github.repo(repository), number)
        comments = github.list_comments(repository, number)
        newest_checks = {check.name: check for check in github.list_checks(repository, pull.sha)}
        checks = sorted(newest_checks.values(), key=_rank_check)
        html = template.render(title=f"{repository}#{number}", comments=comments, checks=checks)
        return HTMLResponse(html, headers=_HEADERS)

    return app


def _rank_check(check: Check) -> tuple[bool, bool, str]:
    """Put failures first, and then the checks that have a diff."""
    has_diff = "```diff" in (check.output.get("text") or "")
    return check.conclusion != "failure", not has_diff, check.name


def render_markdown(text: str) -> str:
    """Return HTML that is safe to embed, even if `text` is hostile."""
    markdown = MarkdownIt("commonmark", {"highlight": _highlight}).enable("table").disable("image")
    markdown.add_render_rule("html_block", _sanitize_html)
    markdown.add_render_rule("html_inline", _sanitize_html)
    html = _ALERT.sub(_format_alert, markdown.render(text))
    # Code and tables can scroll, which must also work with a keyboard.
    return re.sub("<(pre|table)>", r'<\1 tabindex="0">', html)


def _sanitize_html(_renderer: object, tokens: Sequence[Token], index: int, *_: object) -> str:
    return _FORBIDDEN_TAG_START.sub("&lt;", _HTML_COMMENT.sub("", tokens[index].content))


def _format_alert(marker: re.Match[str]) -> str:
    return f'<blockquote class="{marker[1].lower()}"><p><b class="label">{marker[1].title()}</b>'


def _highlight(code: str, language: str, _attributes: str) -> str:
    if language != "diff":
        return escape(code)
    return "".join(
        f'<span class="{_DIFF_CLASSES.get(line[0], "")}">{escape(line)}</span>'
        for line in code.splitlines(keepends=True)
    )
