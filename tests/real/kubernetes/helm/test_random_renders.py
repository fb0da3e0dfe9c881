"""Compare renders of a real chart with random values, hashes in names, and hooks."""

import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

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


class Renders(NamedTuple):
    """Separate runs of helm with the chart's defaults, and with other values."""

    base: list[str]
    head: list[str]


@pytest.fixture(scope="module", params=["helm3", "helm4"])
def renders(
    request: pytest.FixtureRequest,
    find_real_tool: Callable[[str], Path],
    tmp_path_factory: pytest.TempPathFactory,
) -> Renders:
    helm, directory = str(find_real_tool(request.param)), tmp_path_factory.mktemp("chart")

    def run(*arguments: str) -> str:
        process = subprocess.run(
            [helm, *arguments],
            cwd=directory,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
            check=True,
        )
        return process.stdout

    run("create", "shop")
    (directory / "shop" / "templates" / "extra.yaml").write_text(EXTRA)
    return Renders(
        [run("template", "web", "shop") for _ in range(3)],
        [run("template", "web", "shop", "--set=given=hunter2,replicaCount=3") for _ in range(2)],
    )


def test_unchanged_chart_has_no_changes(renders: Renders) -> None:
    base, head, second = renders.base
    result = compare(base, head, CompareOptions(base_second_render=second))
    assert result.has_changes is False
    assert result.warnings == ("1 field differs on each render",)


def test_changed_values_show_renames_and_mask_the_secret(renders: Renders) -> None:
    options = CompareOptions(base_second_render=renders.base[1], head_second_render=renders.head[1])
    result = compare(renders.base[0], renders.head[0], options)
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


def test_removed_chart_keeps_annotated_objects(renders: Renders) -> None:
    result = compare(renders.base[0], "")
    assert (count_changes(result.changes).kept, result.deletes_everything) == (1, False)
    hooks = [change.name for change in result.changes if change.tags == ("hook: test",)]
    assert hooks == ["web-shop-test-connection"]
