"""Which event is newer, which head can be planned, and which deployments use the repository."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from foretell.domain.errors import InvalidRequest
from foretell.domain.inventory import AgentSpec, Deployment, Environment, Inventory, Resource
from foretell.domain.plan import AgentId, DeploymentId, EnvironmentId, ResourceId
from foretell.engine.pull_request.services import matches_any_file, may_plan_automatically
from foretell.engine.pull_request.state import is_newer, update_state, update_unless_closed
from foretell.engine.repository_deployments import find_referring_deployments
from foretell.formats.pull_request.event import PullRequest, PullRequestEvent
from foretell.formats.pull_request.repository import make_repository
from foretell.ports import Forks, PullRequestFilters, PullRequestState

AT = datetime(2026, 3, 1, 12, tzinfo=UTC)
SECOND = timedelta(seconds=1)
PULL = PullRequest("github.com", "acme", "shop", 7, "a" * 40, "topic", "main", AT)
SHOP = make_repository("github.com", "acme", "shop")


def moved(sha: str, before: str = "", later: int = 0, **more: Any) -> PullRequestEvent:
    event = replace(PULL, sha=sha * 40, updated_at=AT + later * SECOND, **more)
    return PullRequestEvent(event, before and before * 40)


def known(sha: str, before: str = "", **more: Any) -> PullRequestState:
    return update_state(None, moved(sha, before, **more))


@pytest.mark.parametrize(
    ("state", "event", "newer"),
    [
        (known("a"), moved("b", later=1), True),
        (known("a"), moved("b", later=-1), False),
        (known("a"), moved("a"), True),
        (known("a"), moved("b", before="a"), True),
        (known("b", before="a"), moved("a"), False),
        (known("c", before="b"), moved("b", before="a"), False),
        (known("c", before="b"), moved("a"), None),
        (known("a", before="b"), moved("b", before="a"), None),
        (known("a"), moved("a", is_open=False), None),
        (known("a"), moved("a", labels=("x",)), None),
    ],
)
def test_the_newer_state_is_found_by_time_and_then_by_heads(
    state: PullRequestState, event: PullRequestEvent, newer: bool | None
) -> None:
    assert is_newer(state, event) is newer


def test_a_state_keeps_the_head_before_it_until_the_head_moves() -> None:
    state = known("b", before="a")
    assert update_state(state, moved("b", later=1)).before == "a" * 40
    assert update_state(state, moved("c", before="b", later=1)).before == "b" * 40


def test_if_the_order_is_unknown_a_closed_pull_request_stays_closed() -> None:
    closed = known("a", is_open=False)
    assert update_unless_closed(closed, moved("a")) == closed
    assert not update_unless_closed(known("a"), moved("a", is_open=False)).pull_request.is_open


@pytest.mark.parametrize(
    ("pattern", "path", "fits"),
    [
        ("charts/**", "charts/web/values.yaml", True),
        ("charts/**", "charts", False),
        ("charts/", "charts/web/values.yaml", True),
        ("/charts/", "charts/a", True),
        ("charts/", "my/charts/a", False),
        ("charts/*", "charts/web/values.yaml", False),
        ("charts/*/values.yaml", "charts/web/values.yaml", True),
        ("**/values.yaml", "values.yaml", True),
        ("**/values.yaml", "a/b/values.yaml", True),
        ("**/values.yaml", "a/myvalues.yaml", False),
        ("*.tf", "infra/main.tf", True),
        ("*.tf", "main.tf", True),
        ("*.tf", "main.tfvars", False),
        ("v?.yaml", "a/v1.yaml", True),
        ("a.b", "aXb", False),
        ("[ab].yaml", "a.yaml", False),
        ("**", "anything/at all", True),
        ("a/**/b", "a/b", True),
        ("a b-ä#.tf", "a b-ä#.tf", True),
        pytest.param("**/a/**/a/**/a/**/*.tf", "a/" * 2_000, False, id="no backtracking"),
        ("a/**/b", "a/x/y/b", True),
    ],
)
def test_patterns_match_paths_as_documented(pattern: str, path: str, fits: bool) -> None:
    assert matches_any_file([pattern], [path]) is fits


def state_of(**more: Any) -> PullRequestState:
    return PullRequestState(replace(PULL, **more))


def test_forks_are_planned_only_if_the_setting_allows_it() -> None:
    fork = state_of(is_fork=True)
    approved = replace(fork, requested_sha=PULL.sha)
    assert [may_plan_automatically(PullRequestFilters(forks=forks), fork) for forks in Forks] == [
        False,
        False,
        True,
    ]
    assert [
        may_plan_automatically(PullRequestFilters(forks=forks), approved) for forks in Forks
    ] == [
        False,
        True,
        True,
    ]
    assert may_plan_automatically(PullRequestFilters(), state_of())


def test_drafts_and_labels_are_independent_filters() -> None:
    rules = PullRequestFilters(labels=("Plan",))
    assert may_plan_automatically(rules, state_of(labels=("plan",)))
    assert not may_plan_automatically(rules, state_of(labels=("planned",)))
    assert not may_plan_automatically(rules, state_of(labels=("plan",), is_draft=True))


def agent(name: str, config: Mapping[str, Any]) -> AgentSpec:
    return AgentSpec(AgentId(name), name, "argo-cd", config)


def front(config: Mapping[str, Any], **more: Any) -> Deployment:
    return Deployment(DeploymentId("front"), "front", "front", job_agent_config=config, **more)


def is_referring(deployment: Deployment, *agents: AgentSpec) -> bool:
    def matches(text: str, scope: Mapping[str, Any]) -> bool:
        if text == "broken" or (text == "by target" and "resource" not in scope):
            raise InvalidRequest("the selector makes no sense")
        return text in ("", "by target") or text == scope["jobAgent"]["name"]

    inventory = Inventory(
        (deployment,),
        (Environment(EnvironmentId("e"), "prod"),),
        (Resource(ResourceId("r"), "eu", "eu"),),
        agents,
    )
    items: tuple[Deployment | AgentSpec, ...] = (deployment, *agents)
    named = {item.id for item in items if "shop" in repr(item).lower()}
    return list(find_referring_deployments(inventory, named, SHOP, matches)) == [deployment]


def test_a_repository_is_named_by_the_deployment_its_agents_or_both() -> None:
    url = {"repoURL": "https://github.com/acme/shop"}
    assert is_referring(front(url))
    assert is_referring(front({}), agent("argo", url))
    assert is_referring(front({"repo": "shop"}), agent("argo", {"owner": "acme"}))
    assert is_referring(front({"owner": "acme"}), agent("argo", {"repo": "shop"}))
    assert not is_referring(front({"repo": "shop"}), agent("argo", {"owner": "umbrella"}))


def test_overridden_config_of_an_agent_does_not_count() -> None:
    elsewhere = {"source": {"repoURL": "https://github.com/acme/elsewhere"}}
    ours = {"source": {"repoURL": "https://github.com/acme/shop"}}
    assert not is_referring(front(elsewhere), agent("argo", ours))
    assert not is_referring(front({"source": None}), agent("argo", ours))


def test_only_agents_of_the_deployment_count() -> None:
    url = {"repoURL": "https://github.com/acme/shop"}
    agents = agent("argo", url), agent("helm", {})
    assert is_referring(front({}, job_agent_selector="argo"), *agents)
    assert not is_referring(front({}, job_agent_selector="helm"), *agents)


def test_a_selector_that_depends_on_targets_is_evaluated_on_them() -> None:
    url = {"repoURL": "https://github.com/acme/shop"}
    assert is_referring(front({}, job_agent_selector="by target"), agent("argo", url))


def test_an_invalid_selector_is_reported_by_the_plan() -> None:
    url = {"repoURL": "https://github.com/acme/shop"}
    assert is_referring(front({}, job_agent_selector="broken"), agent("argo", url))


def test_the_metadata_can_name_a_repository() -> None:
    assert is_referring(front({}, metadata={"github/owner": "ACME", "github/repo": "shop"}))
    assert not is_referring(front({}, metadata={"github/repo": "shop"}))
