"""A chart that prints the Go type and the text of each of its values."""

from collections.abc import Iterable
from typing import Any

import pytest
import yaml

from foretell.cli.app import run

_TEMPLATE = """\
{{- define "describe" }}
{{- if or (kindIs "map" .value) (kindIs "slice" .value) }}
{{- range $key, $child := .value }}
{{- include "describe" (dict "path" (printf "%s/%v" $.path $key) "value" $child) }}
{{- end }}
{{- else }}
  {{ quote .path }}: {{ printf "%T %v" .value .value | quote }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata: {name: types}
data:
{{- include "describe" (dict "path" "" "value" .Values) }}
"""
TYPES_CHART = {
    "types/Chart.yaml": "apiVersion: v2\nname: types\nversion: 1.0.0\n",
    "types/templates/types.yaml": _TEMPLATE,
    "types/values.yaml": "{default: 20270101, removed: 1, replaced: 1}",
    "types/first.yaml": "{first: 20270102, second: 1, replaced: 2}",
    "types/second.yaml": "{second: 20270103, ports: [{port: 1, size: 20270104}, 20270105]}",
}
VALUES_FILES = ["first.yaml", "second.yaml"]
SET_VALUES = [
    ("large", "20270108"),
    ("negative", "-20270108"),
    ("signed", "+007"),
    ("zero", "0"),
    ("zeros", "007"),
    ("largest", "9223372036854775807"),
    ("smallest", "-9223372036854775808"),
    ("overflow", "9223372036854775808"),
    ("fraction", "1.50"),
    ("exponent", "1e7"),
    ("switch", "True"),
    ("removed", "null"),
    ("empty", ""),
    ("list", "{20270109,007,false}"),
    ("replaced", "20270110"),
    ("ports[0].port", "20270111"),
    ("grid[1][1]", "20270112"),
    (r"labels.a\.b/c\[d", "20270113"),
    ("text", "20270114"),
]
"""The arguments of `--set`. Tests then override `text` with `--set-string`."""


def find_types(manifests: Iterable[Any]) -> dict[str, str]:
    """Return the chart's output, such as `{"/ports/0": "int64 80"}`."""
    (config_map,) = [item for item in manifests if item and item["kind"] == "ConfigMap"]
    return dict(config_map["data"])


def render_types(capsys: pytest.CaptureFixture[str]) -> dict[str, str]:
    """Return the chart's output from `foretell render` in the current directory."""
    code = run(["render"])
    output = capsys.readouterr()
    assert code == 0, output.err
    return find_types(yaml.safe_load_all(output.out))
