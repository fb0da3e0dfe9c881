"""Combine the fields of an allow-list at random, and compare a plan with the real tool's objects.

Each test has a table of values for each field, and fails if an implemented field has none. A seed
uses each field at least once. `make fuzz` sets OPTION_SEEDS to others, as `FIRST:COUNT`.
"""

import json
import os
from collections.abc import Iterable, Mapping, Sequence
from random import Random
from typing import Any

import yaml

from foretell.kubernetes.diff import compare
from foretell.kubernetes.sources.allow_lists import AllowList
from foretell.model.diagnostic import is_unknown
from foretell.model.results.result import Done

type Values = Mapping[str, Sequence[Any]]
type Object = dict[str, Any]

_FIRST_SEED, _SEED_COUNT = map(int, os.environ.get("OPTION_SEEDS", "1:1").split(":"))
_FIELDS_PER_CASE = 4
_TRACKING_ANNOTATION = "argocd.argoproj.io/tracking-id"

LARGE = 20270109123
CHART = {
    "chart/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0\n",
    "chart/values.yaml": "{a: chart, size: 1, map: {x: chart, z: chart}, list: [chart]}",
    "chart/values.schema.json": '{"properties": {"strict": {"type": "string"}}}',
    "chart/crds/item.yaml": (
        "apiVersion: apiextensions.k8s.io/v1\nkind: CustomResourceDefinition\n"
        "metadata: {name: items.example.test}\n"
    ),
    "chart/templates/all.yaml": """\
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ .Release.Name }}}
data:
  values: {{ printf "%#v" .Values | quote }}
  namespace: {{ .Release.Namespace | quote }}
""",
    "chart/one.yaml": f"{{a: one, size: {LARGE}, map: {{x: null}}}}",
    "chart/two.yaml": "a: first\nlist: []\na: ''\n",
    "chart/text.txt": "a,b\\c\n",
}
"""A chart that prints its values with their Go types, and files with more values."""


def list_fields(allow_list: AllowList) -> set[str]:
    return {*allow_list.implemented, *allow_list.nested}


def list_cases(values: Values) -> dict[str, Object]:
    """Return combinations of fields by their id, which starts with the seed."""
    cases = {}
    for seed in range(_FIRST_SEED, _FIRST_SEED + _SEED_COUNT):
        random = Random(seed)
        names = random.sample(sorted(values), len(values))
        for start in range(0, len(names), _FIELDS_PER_CASE):
            chosen = [*names[start : start + _FIELDS_PER_CASE], random.choice(names)]
            cases[f"{seed}-{start}"] = {name: random.choice(values[name]) for name in chosen}
    return cases


def assert_same_objects(done: Done, expected: Iterable[Object] | None, namespace: str) -> None:
    """Fail unless the plan is Unknown, or has the real tool's objects. None means that it fails.

    An object without a namespace counts as one in `namespace`. Applications are left out.
    """
    if is_unknown(done.diagnostics) and not done.failure:
        return
    assert bool(done.failure) == (expected is None), done.failure
    if expected is not None:
        real = compare("", "\n---\n".join(map(json.dumps, expected))).head
        planned = "\n---\n".join(result.proposed for result in done.results)
        assert _read_objects(planned, namespace) == _read_objects(real, namespace)


def _read_objects(text: str, namespace: str) -> dict[tuple[str, str], Object]:
    objects = {}
    for item in filter(None, yaml.safe_load_all(text)):
        metadata = item["metadata"]
        metadata.setdefault("namespace", namespace)
        metadata.setdefault("annotations", {}).pop(_TRACKING_ANNOTATION, None)
        if item["kind"] != "Application":
            objects[item["kind"], metadata["name"]] = item
    return objects
