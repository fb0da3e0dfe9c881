"""Compare renders of a real chart with random values, hashes in names, and hooks."""

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from foretell.kubernetes.diff import CompareOptions, compare
from foretell.model.results.change import Action
from foretell.model.status.summary import count_changes
from tests.support.canary import assert_absent
from tests.support.waiting import TIMEOUT

EXTRA = """\
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "shop.fullname" . }}
  annotations: {"helm.sh/resource-policy": keep}
stringData:
  random: {{ randAlphaNum 12 | quote }}
  given: {{ .Values.given | default "s3cr3t" | quote }}
---
# a document of comments only
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-{{ .Values.given | default "one" | sha256sum | trunc 10 }}
data:
  given: {{ .Values.given | default "one" | quote }}
  script: |
    #!/bin/sh
    exec shop
"""

Render = Callable[..., str]


@pytest.fixture(params=["helm3", "helm4"])
def render(
    request: pytest.FixtureRequest, real_tool: Callable[[str], Path], tmp_path: Path
) -> Render:
    helm = str(real_tool(request.param))

    def run(*arguments: str) -> str:
        process = subprocess.run(
            [helm, *arguments],
            cwd=tmp_path,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
            check=True,
        )
        return process.stdout

    run("create", "shop")
    (tmp_path / "shop" / "templates" / "extra.yaml").write_text(EXTRA)
    return lambda *values: run("template", "web", "shop", *(f"--set={value}" for value in values))


def test_unchanged_chart_has_no_changes(render: Render) -> None:
    result = compare(render(), render(), CompareOptions(base_second_render=render()))
    assert result.has_changes is False
    assert result.warnings == ("1 field differs on each render",)


def test_changed_values_show_renames_and_mask_the_secret(render: Render) -> None:
    values = ("given=hunter2", "replicaCount=3")
    options = CompareOptions(base_second_render=render(), head_second_render=render(*values))
    result = compare(render(), render(*values), options)
    tags = {(change.kind, change.action): change.tags for change in result.changes}
    assert tags.keys() == {
        ("ConfigMap", Action.ADD),
        ("ConfigMap", Action.DELETE),
        ("Deployment", Action.MODIFY),
        ("Secret", Action.MODIFY),
    }
    assert tags["ConfigMap", Action.ADD][0].startswith("renamed from shop-")
    assert tags["Secret", Action.MODIFY] == ("non-deterministic: data.random",)
    secret = next(change for change in result.changes if change.kind == "Secret")
    for text in ("s3cr3t", "hunter2"):
        assert_absent(text, repr(secret))


def test_removed_chart_keeps_annotated_objects(render: Render) -> None:
    result = compare(render(), "")
    assert (count_changes(result.changes).kept, result.deletes_everything) == (1, False)
    hooks = [change.name for change in result.changes if change.tags == ("hook: test",)]
    assert hooks == ["web-shop-test-connection"]
