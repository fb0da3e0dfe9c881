"""MkDocs hooks with which the same Markdown works on a forge and on the site."""

import os
import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).parents[2]
TOP_PAGES = ("CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md")
"""Files at the top of the repository that are pages of the site too."""
LOGO = ROOT / "src/foretell/report/html/static/icon.svg"
SEARCH_BOOSTS = {"reference/unknown.md": 3, "guides/terraform.md": 2, "guides/helm.md": 2}
"""Messages consist of common words, and many pages have the names of these tools in a title."""
LINK = re.compile(r"\[([^\]\n]*)\]\(([^):#\s]+)(#[^)\s]*)?\)")
TABLE_ROW = re.compile(r"(?m)^\|.*")


def on_files(files: Files, config: MkDocsConfig) -> Files:
    for name in TOP_PAGES:
        files.append(File.generated(config, name, abs_src_path=str(ROOT / name)))
    files.append(File.generated(config, config.theme["logo"], abs_src_path=str(LOGO)))
    return files


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Point each relative link at its page of the site, or else at its file on the forge."""
    directory = posixpath.dirname(page.file.src_uri)
    if directory in ("adr", "contributing"):  # these would crowd users' search results
        page.meta["search"] = {"exclude": True}
    if boost := SEARCH_BOOSTS.get(page.file.src_uri):
        page.meta["search"] = {"boost": boost}
    source_directory = "" if page.file.src_uri in TOP_PAGES else f"docs/{directory}"

    def rewrite(link: re.Match[str]) -> str:
        text, target, anchor = link.groups("")
        path = posixpath.normpath(posixpath.join(source_directory, target))
        if path.startswith("docs/") or path in TOP_PAGES:
            return f"[{text}]({posixpath.relpath(path.removeprefix('docs/'), directory)}{anchor})"
        if "GITHUB_SHA" not in os.environ:  # only a workflow knows the repository's URL
            return _name_file(text, path)
        url = "{GITHUB_SERVER_URL}/{GITHUB_REPOSITORY}/blob/{GITHUB_SHA}".format_map(os.environ)
        return f"[{text}]({url}/{path}{anchor})"

    # In a table, a forge needs a backslash before a pipe in code. The site would print it.
    markdown = TABLE_ROW.sub(lambda row: row[0].replace("\\|", "|"), markdown)
    return LINK.sub(rewrite, markdown)


def _name_file(link_text: str, path: str) -> str:
    """Return Markdown that replaces a link, and still lets the reader find its file."""
    is_text_a_path = f"/{path}".endswith(f"/{link_text.strip('`/')}")
    breakable_path = path.replace("_", r"\_").replace("/", "/<wbr>")
    code = f"<code>{breakable_path}</code>"
    return code if is_text_a_path else f"{link_text} ({code})"


def on_post_page(html: str, **_: object) -> str:
    """Give the theme's search dialog a name for screen readers."""
    return html.replace('<div class="md-search"', '<div aria-label="Search" class="md-search"')
