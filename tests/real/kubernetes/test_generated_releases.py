"""Foretell renders random fields of a release as `helmfile template` does."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from foretell.kubernetes.helmfile.agent import HelmfileAgent
from foretell.kubernetes.helmfile.fields import RELEASE_FIELDS
from foretell.system.settings import make_settings
from foretell.testing.agents import agent_tools
from tests.support.git import write_files
from tests.support.kubernetes.generated_options import (
    CHART,
    LARGE,
    Values,
    assert_same_objects,
    list_cases,
    list_fields,
)
from tests.support.kubernetes.gitops import Planner

VALUES: Values = {
    "apiVersions": [["a.test/v1"], []],
    "chart": ["./chart", "chart/"],
    "condition": ["web.enabled", "other.enabled", ""],
    "inherit": [[{"template": "base"}], [{"template": "base", "except": ["values"]}]],
    "installed": [True, None],
    "kubeVersion": ["1.30.2", ""],
    "name": ["other", "123"],
    "namespace": ["other", ""],
    "set": [
        [{"name": "size", "value": LARGE}, {"name": "a", "value": "null"}],
        [{"name": "a", "value": "x"}, {"name": "a", "value": "y,z"}],
        [{"name": "list", "values": [1, "b"]}, {"name": "a", "file": "chart/text.txt"}],
    ],
    "setString": [[{"name": "size", "value": LARGE}], [{"name": "a", "value": "true"}]],
    "setTemplate": [[{"name": "a", "value": "{{ .Release.Name }}"}]],
    "skipSchemaValidation": [True, False],
    "values": [
        ["chart/one.yaml", {"map": {"z": None}, "size": LARGE}],
        [{"a": "", "list": []}, "chart/one.yaml", "chart/one.yaml"],
        [{"strict": 1}],
    ],
    "valuesPathPrefix": ["", "./"],
    "valuesTemplate": [[{"map": {"x": "{{ .Release.Namespace }}"}}]],
    "version": ["1.0.0", ""],
}
NOT_RENDERED = {"hooks", "kubeContext", "secrets", "skipCRDs", "takeOwnership"}
"""These decide how a release is applied, or need a plug-in, so `helmfile template` can't tell."""
START = {
    "values": [{"web": {"enabled": True}, "other": {"enabled": False}}],
    "templates": {"base": {"namespace": "base", "values": [{"a": "base"}]}},
}
CASES = list_cases(VALUES)


def test_each_implemented_field_has_values() -> None:
    assert set(VALUES) | NOT_RENDERED == list_fields(RELEASE_FIELDS)


@pytest.mark.parametrize("case", CASES)
async def test_the_objects_equal_those_of_helmfile(
    real_tool: Callable[[str], Path], tmp_path: Path, case: str
) -> None:
    helm, helmfile = real_tool("helm4"), real_tool("helmfile")
    release = {"name": "web", "chart": "./chart", **CASES[case]}
    edits = {"helmfile.yaml": json.dumps(START | {"releases": [release]})}
    write_files(tmp_path / "real", CHART | edits)
    options = "--include-crds", "--skip-deps", "--allow-no-matching-release"
    command = [str(helmfile), "template", *options]
    environment = {"PATH": str(helm.parent), "HOME": str(tmp_path)}
    real = subprocess.run(
        command, cwd=tmp_path / "real", env=environment, capture_output=True, text=True, check=False
    )
    expected = None if real.returncode else list(filter(None, yaml.safe_load_all(real.stdout)))

    settings = make_settings(helm=helm, helmfile=helmfile, cache_dir=tmp_path / "cache")
    async with agent_tools(settings) as tools:
        files = CHART | {"helmfile.yaml": "releases: []"}
        planner = Planner(tools, tmp_path)
        done = await planner.commit(
            files, edits, HelmfileAgent, path="helmfile.yaml", environment="default"
        )

    print(release, real.stderr)
    inherited = "base" if "inherit" in release else "default"
    assert_same_objects(done, expected, str(release.get("namespace") or inherited))
