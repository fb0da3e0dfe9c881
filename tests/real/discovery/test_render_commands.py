"""The commands that `foretell inventory discover` prints render the same objects as Foretell."""

import os
import shlex
import subprocess
from typing import Any

import pytest
import yaml

from foretell.cli.app import run
from tests.support.canary import assert_absent
from tests.support.everyday.lists import write_inventory
from tests.support.everyday.plans import Shop
from tests.support.kubernetes.gitops import CANARY, CHART, OVERLAY

FILES = {
    **CHART,
    **OVERLAY,
    "charts/web/templates/values.yaml": (
        "apiVersion: v1\nkind: ConfigMap\n"
        "metadata: {name: {{ .Release.Name }}, namespace: {{ .Release.Namespace }}}\n"
        "data: {values: {{ toJson .Values | quote }}, types: {{ range .Values.nested }}"
        '{{ kindOf . }}-{{ if kindIs "slice" . }}{{ kindOf (last .) }}{{ end }}{{ end }}.}'
    ),
    "envs/all sites.yaml": "{a: shared, b: shared, nested: {kept: shared, size: 1}}",
    "charts/web/values-prod.yaml": "b: prod",
}
LAYERS = {
    "environments": ["prod"],
    "releaseName": "till",
    "namespace": "shop-{{ environment.name }}",
    "valuesFiles": ["/envs/all sites.yaml", "values-{{ environment.name }}.yaml"],
}
VALUES = {"c": "it's, $HOME", "d": None, "nested": {"size": 2, "a.b/c": ["1", True, 3]}}


def discover_command(shop: Shop, paths: dict[str, Any]) -> str:
    shop.propose(FILES | write_inventory(paths), {})
    assert run(["inventory", "discover"]) == 0
    output = shop.capsys.readouterr()
    assert_absent(CANARY, output.out + output.err)
    (command,) = [
        line for line in output.out.splitlines() if line.startswith(("helm ", "kustomize "))
    ]
    return command


@pytest.mark.parametrize(
    "paths",
    [
        {"charts/web": {"environments": ["prod"], "valuesFiles": []}},
        {"charts/web": LAYERS | {"values": VALUES}},
        {"overlays/production": ["prod"]},
    ],
    ids=["defaults", "values files and values", "overlay"],
)
def test_a_command_renders_the_same_objects(shop: Shop, paths: dict[str, Any]) -> None:
    tool, *arguments = shlex.split(discover_command(shop, paths))
    executable = os.environ[f"FORETELL_{tool.upper()}"]

    expected = subprocess.run([executable, *arguments], check=True, capture_output=True).stdout

    assert run(["render"]) == 0
    rendered = shop.capsys.readouterr().out
    assert list(yaml.safe_load_all(rendered)) == list(yaml.safe_load_all(expected))


def test_a_command_masks_a_password(shop: Shop) -> None:
    values = {"db": {"password": CANARY, "url": f"postgres://web:{CANARY}@db/web", "port": 5432}}

    command = discover_command(shop, {"charts/web": LAYERS | {"values": values}})

    assert "db.password=" in command
    assert "db.port=5432" in command
