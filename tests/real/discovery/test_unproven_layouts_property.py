"""If plain kustomize or helm renders a change, Foretell doesn't report a plain "No changes".

The repositories have no deployer and no inventory, so discovery has to guess what is deployed. The
expected result comes from running the real tools on every directory and every values file, and
shares no code with Foretell.
"""

import asyncio
import json
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from tempfile import mkdtemp

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from foretell.frozen import replace
from tests.support.everyday.plans import Shop
from tests.support.git import write_files

Files = dict[str, str]
Change = tuple[Files, Files]
"""The files of the base, and the edit of one of them."""

SKIPPED_DIRECTORIES = {
    *("archive", "archived", "deprecated", "disabled", "example", "examples", "fixtures"),
    *("sample", "samples", "starters", "testdata", "tests", "vendor"),
}
SETTINGS = ("color", "size")
NAMES = st.one_of(
    st.sampled_from(["base", "common", "default", "prod", "production", "staging", "examples"]),
    st.from_regex(r"[a-z]{2,6}(-[a-z]{2})?", fullmatch=True),
)
TEMPLATE = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data:
  color: {{ .Values.color }}
  size: {{ .Values.size }}
  {{- if eq .Values.size "override" }}
  gated: old
  {{- end }}
"""


def config_map(data: Mapping[str, str]) -> str:
    return json.dumps(
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}, "data": data},
        indent=1,
    )


@st.composite
def overrides(draw: st.DrawFn) -> dict[str, str]:
    keys = draw(st.lists(st.sampled_from(SETTINGS), min_size=1, unique=True))
    return {key: draw(st.sampled_from(["old", "override"])) for key in keys}


@st.composite
def edit_one_value(draw: st.DrawFn, files: Files) -> Change:
    path = draw(st.sampled_from([path for path, text in files.items() if "old" in text]))
    return files, {path: files[path].replace("old", "new", 1)}


@st.composite
def overlays(draw: st.DrawFn) -> Change:
    """Return kustomizations of which each patches any earlier one."""
    parent = draw(st.sampled_from(["deploy", "web/overlays"]))
    first, *others = draw(st.lists(NAMES, min_size=2, max_size=4, unique=True))
    files = {
        f"{parent}/{first}/kustomization.yaml": "resources: [web.yaml]",
        f"{parent}/{first}/web.yaml": config_map(dict.fromkeys(SETTINGS, "old")),
    }
    for index, name in enumerate(others):
        base = draw(st.sampled_from([first, *others[:index]]))
        kustomization = {"resources": [f"../{base}"], "patches": [{"path": "patch.yaml"}]}
        files[f"{parent}/{name}/kustomization.yaml"] = json.dumps(kustomization)
        files[f"{parent}/{name}/patch.yaml"] = config_map(draw(overrides()))

    editable = {path: text for path, text in files.items() if "kustomization" not in path}
    return files, draw(edit_one_value(editable))[1]


@st.composite
def charts(draw: st.DrawFn) -> Change:
    """Return a chart with values files that override some of its defaults."""
    files = {
        "chart/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0",
        "chart/values.yaml": "color: old\nsize: old",
        "chart/templates/web.yaml": TEMPLATE,
    }
    for name in draw(st.lists(NAMES, min_size=1, max_size=3, unique=True)):
        pattern = draw(st.sampled_from(["values-{}.yaml", "{}.yaml", "envs/{}.yaml"]))
        files[f"chart/{pattern.format(name)}"] = json.dumps(draw(overrides()))
    return draw(edit_one_value(files))


def list_commands(files: Files) -> dict[Path, list[str]]:
    """Return the command for each kustomization, and for the chart with each file as values."""
    commands = {}
    for path in map(Path, files):
        if not SKIPPED_DIRECTORIES.isdisjoint(path.parent.parts):
            continue
        if path.name == "kustomization.yaml":
            commands[path] = [os.environ["FORETELL_KUSTOMIZE"], "build", str(path.parent)]
        elif (
            path.parts[0] == "chart" and path.name != "Chart.yaml" and "templates" not in path.parts
        ):
            commands[path] = [os.environ["FORETELL_HELM"], "template", "chart", f"--values={path}"]
    return commands


def changes_any_render(directory: Path, files: Files, edits: Files) -> bool:
    """Run the commands until one has another output. That of an edited file is the likeliest."""
    base, head = directory / "base", directory / "head"
    write_files(base, files)
    write_files(head, files | edits)

    commands = list_commands(files)
    return any(
        subprocess.check_output(commands[path], cwd=base)
        != subprocess.check_output(commands[path], cwd=head)
        for path in sorted(commands, key=lambda path: str(path) not in edits)
    )


@pytest.mark.parametrize("changes", [overlays(), charts()], ids=["overlays", "charts"])
@settings(
    max_examples=settings().max_examples // 3,  # each example runs the real tools many times
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)
@given(data=st.data())
def test_a_rendered_change_is_never_reported_as_no_changes(
    shop: Shop, changes: st.SearchStrategy[Change], data: st.DataObject
) -> None:
    files, edits = data.draw(changes)
    directory = Path(mkdtemp(dir=shop.directory))
    if not changes_any_render(directory, files, edits):
        return

    shop = replace(shop, directory=directory)
    shop.propose(files, edits)
    result = asyncio.run(shop.plan_on_laptop("--no-validate"))

    assert result.risk != "none"
    assert not result.document["headline"].startswith("No changes")
