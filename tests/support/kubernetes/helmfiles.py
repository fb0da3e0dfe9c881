"""A helmfile with two environments and a local chart, and its plan."""

import json
from typing import Any

from foretell.kubernetes.helmfile.agent import HelmfileAgent
from foretell.model.results.result import Done
from tests.support.git import Files
from tests.support.kubernetes.gitops import CANARY, CHART, Planner

FILE = "helmfile.yaml.gotmpl"
ENVIRONMENTS = "environments:\n  prod:\n    values: [prod.yaml]\n  dev:\n    values: [dev.yaml]\n"
FILES = {
    **CHART,
    "prod.yaml": "size: small",
    "dev.yaml": "size: small",
    "web.yaml.gotmpl": "a: {{ .Values.size }}",
}
LARGE = {"prod.yaml": "size: large"}


def release(name: str = "web", **fields: Any) -> dict[str, Any]:
    return {"name": name, "chart": "charts/web", "values": ["web.yaml.gotmpl"], **fields}


def helmfile(*releases: dict[str, Any], start: str = ENVIRONMENTS, **fields: Any) -> Files:
    content = {"releases": releases, **fields}
    lines = "".join(f"{key}: {json.dumps(value)}\n" for key, value in content.items())
    return {FILE: f"{start}---\n{lines}"}


async def plan(planner: Planner, files: Files, edits: Files, **config: Any) -> Done:
    config = {"path": FILE, "environment": "prod", **config}
    done = await planner.commit({**FILES, **files}, edits, HelmfileAgent, **config)
    assert CANARY not in repr([done.message, done.failure, [item.diff for item in done.results]])
    return done
