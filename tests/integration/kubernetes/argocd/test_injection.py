"""A request can't add YAML to an Application whose template is a text."""

from typing import Any

import pytest

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.kubernetes.argocd.server.side import configure_side
from foretell.model.plan import WorkspaceId
from foretell.testing.agents import agent_tools, make_side

APPLICATION = """\
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: web}
spec:
  destination: {name: eu-1}
  source:
    """
BLOCK = "repoURL: ours\n    targetRevision: {{ version.config.commit }}"
FLOW = '{targetRevision: "{{ version.config.commit }}", repoURL: ours}'


async def read_source(source: str, commit: Any) -> dict[str, Any]:
    config = {"serverUrl": "https://argo.test", "apiKey": {"env": "TOKEN"}}
    values = {"commit": commit}
    side = make_side({**config, "template": APPLICATION + source}, version_config=values)
    side = replace(side, variables=values, inventory_variables={})
    async with agent_tools(environ={"TOKEN": "canary"}) as tools:
        configured = await configure_side(side, tools, WorkspaceId("w-1"))
        return dict(configured.application.pinned_sources[0].fields)


@pytest.mark.parametrize(
    ("source", "commit"),
    [
        (BLOCK, "v2\n    repoURL: theirs"),
        (BLOCK, "v2\r    plugin: {name: vault}"),
        (BLOCK, "v2\n  project: admin"),
        (BLOCK.replace("version.config", "variables"), "v2\n    path: other"),
        (FLOW, 'v2", repoURL: theirs} #'),
        (FLOW, [", repoURL: theirs} #"]),
        (FLOW, {", repoURL: theirs} #": 1}),
    ],
)
async def test_a_value_cannot_set_other_fields(source: str, commit: Any) -> None:
    with pytest.raises(AgentRejected, match="the template is not a valid Application"):
        await read_source(source, commit)


@pytest.mark.parametrize(
    ("source", "commit"),
    [
        (BLOCK, "feature/a#1"),
        (FLOW, ">=1.2, <2"),
        (BLOCK.replace("commit", "commit | tojson"), 'v2"\n    repoURL: theirs'),
    ],
)
async def test_a_value_can_have_any_character(source: str, commit: str) -> None:
    assert await read_source(source, commit) == {"repoURL": "ours", "targetRevision": commit}
