"""Addresses of repositories, and commands in comments."""

import string

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.forges.github.events import Command, parse_command
from foretell.inventory.repository import (
    find_url_templates,
    make_repository,
    parse_repository_url,
    refers_to,
)

SHOP = make_repository("github.com", "Acme", "Shop")


@pytest.mark.parametrize(
    "address",
    [
        "https://github.com/acme/shop",
        "https://github.com/acme/shop/",
        "https://github.com/acme/shop.git",
        "http://www.github.com/acme/shop",
        "HTTPS://GitHub.com/ACME/SHOP.git",
        "https://x-access-token:ghs_abc@github.com/acme/shop.git",
        "https://github.com:443/acme/shop",
        "ssh://git@github.com/acme/shop.git",
        "ssh://git@ssh.github.com:443/acme/shop.git",
        "git@github.com:acme/shop.git",
        "git@github.com:/acme/shop.git",
        "github.com:acme/shop",
        "git://github.com/acme/shop",
        "git+https://github.com/acme/shop.git@main",
        "git+ssh://git@github.com/acme/shop",
        "git::https://github.com/acme/shop.git//modules/network?ref=v1",
        "git::ssh://git@github.com/acme/shop.git//modules?ref=v1",
        "github.com/acme/shop//modules/network",
        "https://github.com/acme/shop/tree/main/charts",
        "https://github.com/acme/shop?ref=main",
        "https://github.com/acme/shop#main",
        "  https://github.com/acme/shop  ",
    ],
)
def test_all_forms_of_an_address_are_the_same_repository(address: str) -> None:
    assert parse_repository_url(address) == SHOP


@pytest.mark.parametrize(
    "address",
    [
        "https://github.com/acme/shop-front",
        "https://github.com/acme/shop.git.evil",
        "https://github.com/acme/shops",
        "https://github.com/acme/myshop",
        "https://github.com.evil.example/acme/shop",
        "https://evil.example/github.com/acme/shop",
        "https://evil.example/?u=https://github.com/acme/shop",
        "https://github.com@evil.example/acme/shop",
        "https://gitlab.com/acme/shop",
        "oci://ghcr.io/acme/shop",
        "https://acme.github.io/shop",
        "https://github.com/{{ owner }}/shop",
        "https://github.com/acme",
        "acme/shop",
        "./charts/shop",
        "/srv/github.com/acme/shop",
        "",
    ],
)
def test_other_addresses_are_other_repositories(address: str) -> None:
    assert parse_repository_url(address) != SHOP


WORD = st.text(string.ascii_letters + string.digits + "_-", min_size=1, max_size=20)


@given(WORD, WORD, st.sampled_from(["https://{h}/{o}/{n}", "git@{h}:{o}/{n}.git", "{h}/{o}/{n}"]))
def test_an_address_can_be_parsed_back(owner: str, name: str, form: str) -> None:
    address = form.format(h="git.example.com", o=owner, n=name)
    assert parse_repository_url(address) == make_repository("git.example.com", owner, name)


@pytest.mark.parametrize(
    "config",
    [
        {"owner": "acme", "repo": "shop"},
        {"github": {"owner": "ACME", "repo": "Shop"}},
        {"repoURL": "https://github.com/acme/shop"},
        {"template": {"spec": {"source": {"repoURL": "git@github.com:acme/shop"}}}},
        {
            "template": {
                "spec": {"sources": [{"repoURL": "x"}, {"repoURL": "github.com/acme/shop"}]}
            }
        },
        {"template": "source:\n  repoURL: https://github.com/acme/shop.git\n  path: a\n"},
        {"template": "spec:\n  sources:\n    - repoURL: 'https://github.com/acme/shop'\n"},
        {"template": '{"spec": {"source": {"repoURL": "https://github.com/acme/shop"}}}'},
        {"template": "{spec: {source: {repoURL: https://github.com/acme/shop, path: x}}}"},
        {"repository": {"url": "ssh://git@github.com/acme/shop.git", "path": "infra"}},
        {"repository": "https://github.com/acme/shop"},
        {"chart": "git::https://github.com/acme/shop.git//charts/web"},
    ],
)
def test_a_config_refers_to_the_repository(config: dict[str, object]) -> None:
    assert refers_to(config, SHOP)


@pytest.mark.parametrize(
    "config",
    [
        {},
        {"owner": "acme", "repo": "other"},
        {"a": {"owner": "acme"}, "b": {"repo": "shop"}},
        {"owner": {"env": "OWNER"}, "repo": "shop"},
        {"values": {"homepage": "https://github.com/acme/shop"}},
        {"template": "# see https://github.com/acme/shop\nspec: {}\n"},
        {"template": "repoURL: https://github.com/acme/{{ resource.name }}\n"},
        {"repoURL": None, "url": 7, "chart": True},
    ],
)
def test_a_mention_of_the_repository_is_not_a_reference(config: dict[str, object]) -> None:
    assert not refers_to(config, SHOP)


@pytest.mark.slow
def test_deeply_nested_config_is_supported() -> None:
    config: dict[str, object] = {"repoURL": "https://github.com/acme/shop"}
    for _ in range(100_000):
        config = {"a": [config]}
    assert refers_to(config, SHOP)


@pytest.mark.parametrize(
    ("comment", "deployments"),
    [
        ("foretell plan", ()),
        ("Foretell  plan \r\nthanks", ()),
        ("\n\nforetell plan", ()),
        ("foretell plan -d web", ("web",)),
        ("foretell plan -d web -d api -d web", ("web", "api")),
        ("foretell plan --deployment web", ("web",)),
        ("foretell plan --deployment=web", ("web",)),
    ],
)
def test_parses_a_command_at_the_start_of_a_comment(
    comment: str, deployments: tuple[str, ...]
) -> None:
    assert parse_command(comment) == Command(deployments)


@pytest.mark.parametrize(
    "comment",
    [
        "foretell plan web",
        "foretell plan -d",
        "foretell plan -d --force",
        "foretell plan -d 'web'",
        "foretell plan -d web && x",
        "foretell plan please",
    ],
)
def test_invalid_commands_are_recognized(comment: str) -> None:
    assert parse_command(comment) == Command(has_valid_options=False)


@pytest.mark.parametrize(
    "comment",
    [
        "",
        "please foretell plan",
        "> foretell plan",
        "    foretell plan",
        "```\nforetell plan\n```",
        "`foretell plan`",
        "looks good\nforetell plan",
        "foretell planning is great",
        "foretell plan; rm -rf /",
        "foretell apply",
        "foretell",
        "### Foretell Deployment Plan",
    ],
)
def test_ignores_quoted_or_mentioned_commands(comment: str) -> None:
    assert parse_command(comment) is None


@given(st.text(max_size=300))
def test_any_comment_can_be_parsed(text: str) -> None:
    parse_command(text)
    parse_command("foretell plan " + text)
    parse_repository_url(text)


def test_hostile_comments_are_parsed_quickly() -> None:
    assert parse_command("foretell plan" + " -d x" * 50_000 + " !") is not None
    assert parse_command("foretell plan" + " " * 65_000 + "-") is not None
    parse_repository_url("https://" + "a." * 50_000 + "/" + "b" * 50_000)
    parse_repository_url("x@" * 50_000)


def test_only_templates_of_addresses_are_rendered() -> None:
    application = """
        metadata: {name: "{{ unknown.here }}"}
        source:
          repoURL: "https://github.com/{{ resource.config.repo }}"
          targetRevision: "{{ version.tag }}"
    """
    config = {
        "template": application,
        "repository": {"url": "{{ variables.url }}", "path": "{{ variables.path }}"},
        "action": {"owner": "acme", "repo": "{{ deployment.slug }}"},
        "chart": ["charts/x"],
    }
    assert sorted(find_url_templates(config), key=str) == [
        {"owner": "acme", "repo": "{{ deployment.slug }}"},
        {"template": 'repoURL: "https://github.com/{{ resource.config.repo }}"'},
        {"url": "{{ variables.url }}"},
    ]


def test_a_template_in_the_config_of_a_resource_is_rendered() -> None:
    """`foretell inventory import argo-cd` writes Applications to resources."""
    config = {
        "template": "{{ resource.config.application }}",
        "revision": {"repository": "acme/shop", "commit": "{{ version.tag }}"},
    }
    assert find_url_templates(config) == [{"template": "{{ resource.config.application }}"}]
