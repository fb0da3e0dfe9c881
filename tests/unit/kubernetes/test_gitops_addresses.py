"""The addresses of remote bases."""

import re
from pathlib import Path

import pytest

from foretell.errors import NotRenderable
from foretell.kubernetes.helm.config import ChartReference
from foretell.kubernetes.sources.allowed_sources import authorize_chart, choose_repository
from foretell.kubernetes.sources.remotes import parse_remote
from foretell.kubernetes.sources.settings import SourceAccess
from foretell.kubernetes.sources.specs import GitPath
from foretell.text.urls import parse_url


@pytest.mark.parametrize(
    ("reference", "url", "path", "revision"),
    [
        ("github.com/a/b/c/d?ref=v1", "https://github.com/a/b", "c/d", "v1"),
        ("https://git.test/a/b/c//d?timeout=9&version=v1", "https://git.test/a/b/c", "d", "v1"),
        ("git@git.test:a/b.git/c", "git@git.test:a/b.git", "c", ""),
        ("https://git.test/a/b.gitapps?ref=v1", "https://git.test/a/b.git", "apps", "v1"),
        ("https://git.test/a/b.github.io//c", "https://git.test/a/b.github.io", "c", ""),
        ("git::ssh://git@git.test/a/b/c.git", "ssh://git@git.test/a/b/c.git", ".", ""),
        ("https://git.test/a/b/_git/c/d", "https://git.test/a/b/_git/c", "d", ""),
    ],
)
def test_an_address_has_a_repository_a_directory_and_a_revision(
    reference, url, path, revision
) -> None:
    assert parse_remote(reference) == GitPath(path, url, revision)


@pytest.mark.parametrize(
    ("url", "alias"),
    [
        ("git@git.test/a/b", "https://git.test/a/b.git"),
        ("https://me@git.test/a/b/", "git@git.test/a/b"),
        (" HTTPS://Git.test/A/B.GIT ", "ssh://git@git.test:2222/a/b"),
        ("ssh://git@ssh.github.com:443/a/b", "git@github.com:a/b"),
        ("git@ssh.dev.azure.com:v3/a/b/c", "https://dev.azure.com/a/b/_git/c"),
        ("ssh://git@git.test:7999/a/b.git", "https://git.test/scm/a/b.git"),
    ],
)
def test_each_spelling_of_a_url_is_the_same_repository(url: str, alias: str) -> None:
    access = SourceAccess(planned_urls=(alias,))
    assert choose_repository(GitPath(".", url), access, root=Path()) is None


def test_git_gets_a_url_that_it_does_not_take_for_a_directory() -> None:
    location = GitPath(".", "git@git.test/a/b", "v1.0.0")
    url = choose_repository(location, SourceAccess(allows_unlisted=True), root=Path())
    assert url == "ssh://git@git.test/a/b"


@pytest.mark.parametrize("query", ["", "?key=c4nary-value"])
def test_a_refused_source_is_named_without_its_query(query: str) -> None:
    access = SourceAccess()
    url = f"https://a.test/b{query}"
    shown = re.escape("https://a.test/b?***" if query else "https://a.test/b")

    with pytest.raises(NotRenderable, match=f"add {shown} to allowedSources"):
        authorize_chart(ChartReference(parse_url(url), "web", "1"), access)
    with pytest.raises(NotRenderable, match=rf"are in {shown}\. If"):
        choose_repository(GitPath(".", url), access, root=Path())
