"""The guarded copy of a chart replaces the two sorted copies only if their renders are equal."""

from pathlib import Path

import pytest

from foretell.engine.agent.interface import AgentTools
from foretell.frozen import replace
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.chart_info import read_chart
from foretell.kubernetes.helm.client import HelmClient, get_helm
from foretell.kubernetes.helm.key_order import pack_with_sorted_keys
from foretell.kubernetes.helm.render import HelmRunner
from foretell.kubernetes.helm.render_inputs import HelmInputs
from tests.support.git import write_files

HELM_4_ONLY = pytest.mark.parametrize("tools", ["helm4"], indirect=True)
UNUSED_CALL = '{{ define "unused" }}{{ keys . | first }}{{ end }}'
UNUSED_SHUFFLE = '{{ define "unused" }}{{ print (randAlpha 1) "bcdefgh" | shuffle }}{{ end }}'


def make_inputs(directory: Path, pipeline: str, unused: str = UNUSED_CALL) -> HelmInputs:
    """The pipeline runs in a library's helper, which has no access to the chart's context."""
    helper = unused + '{{ define "used" }}{{ printf "%#v" (@) }}{{ end }}'
    files = {
        "Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}",
        "templates/a.yaml": 'a: {{ include "used" (dict "a" 1 "b" 2) | quote }}',
        "charts/lib/Chart.yaml": "{apiVersion: v2, name: lib, version: 1.0.0, type: library}",
        "charts/lib/templates/_helpers.tpl": helper.replace("@", pipeline),
    }
    write_files(directory, files)
    chart = Chart("web", directory, None, read_chart(directory))
    return HelmInputs(chart, "web", "shop", kube_version=None, api_versions=(), values={})


@pytest.mark.parametrize(
    ("tools", "pipeline", "run_count"),
    [
        ("helm4", "and false (keys .)", 2),
        ("helm4", 'keys (dict "<1>" 1)', 2),
        ("helm4", "len (keys .)", 2),
        ("helm4", ". | keys | len", 2),
        ("helm4", 'has "a" (keys .)', 2),
        ("helm4", 'keys . | has "a"', 2),
        ("helm4", "sortAlpha (keys .)", 2),
        ("helm4", "keys . . | uniq | sortAlpha", 2),
        ("helm4", "keys . | rest | sortAlpha", 4),
        ("helm4", 'has "a" (keys . | rest)', 4),
        ("helm4", 'has ((keys .)) (list (splitList "," "a,b"))', 4),
        ("helm4", 'keys (dict "a" 1) (dict "b" 1)', 2),
        ("helm4", "keys (pick . (keys . | first)) | sortAlpha", 4),
        ("helm4", r'keys (dict "\xff" 1)', 4),
        ("helm3", 'keys (dict "<1>" 1)', 2),
    ],
    indirect=["tools"],
)
async def test_the_result_is_that_of_the_sorted_copies(
    tools: AgentTools, tmp_path: Path, pipeline: str, run_count: int
) -> None:
    inputs = make_inputs(tmp_path / "web", pipeline)
    binary = await get_helm(tools)
    expected = set()
    for archive in pack_with_sorted_keys(inputs.chart.files).ordered:
        (tmp_path / "copy.tgz").write_bytes(archive)
        completed = await HelmClient(binary, tmp_path).run("template", "copy.tgz")
        expected.add(completed.stdout.decode())

    runner = HelmRunner()
    output = await runner.template(tools, binary, inputs)
    assert {output.text, output.second_render} == expected
    assert runner.run_count == run_count


@pytest.mark.parametrize(
    ("pipeline", "varies", "run_count"),
    [
        (".|keys|first", True, 4),
        ("keys . | rest | sortAlpha", True, 4),
        ("keys . | sortAlpha", False, 1),
        ("keys . | uniq | sortAlpha", False, 1),
        ("sortAlpha (keys .)", False, 2),
    ],
)
@HELM_4_ONLY
async def test_the_only_call_of_a_chart_is_found(
    tools: AgentTools, tmp_path: Path, pipeline: str, varies: bool, run_count: int
) -> None:
    runner = HelmRunner()
    inputs = make_inputs(tmp_path / "web", pipeline, unused="")
    output = await runner.template(tools, await get_helm(tools), inputs)
    assert (output.second_render not in (None, output.text)) == varies
    assert runner.run_count == run_count


@HELM_4_ONLY
async def test_other_random_values_are_still_found(tools: AgentTools, tmp_path: Path) -> None:
    runner = HelmRunner()
    inputs = make_inputs(tmp_path / "web", "randAlphaNum 20")
    output = await runner.template(tools, await get_helm(tools), inputs)
    assert output.second_render not in (None, output.text)
    assert runner.run_count == 2


@HELM_4_ONLY
async def test_a_release_fails_the_guard_only_once(tools: AgentTools, tmp_path: Path) -> None:
    runner = HelmRunner()
    inputs = make_inputs(tmp_path / "web", "keys .")
    for cluster in ("east", "west"):
        inputs = replace(inputs, values={"cluster": cluster})
        output = await runner.template(tools, await get_helm(tools), inputs)
        assert output.second_render not in (None, output.text)
    assert runner.run_count == 4 + 3


@pytest.mark.parametrize("tools", ["helm4", "helm3"], indirect=True)
async def test_an_unreached_call_with_few_results_needs_no_extra_renders(
    tools: AgentTools, tmp_path: Path
) -> None:
    runner = HelmRunner()
    inputs = make_inputs(tmp_path / "web", "randAlphaNum 20", unused=UNUSED_SHUFFLE)
    output = await runner.template(tools, await get_helm(tools), inputs)
    assert output.second_render not in (None, output.text)
    assert runner.run_count == 2


@pytest.mark.parametrize(
    ("pipeline", "copy_count"),
    [
        ("randInt 0 1000", 1),
        ("lower (randAlpha\n4)", 1),
        ('"abcdefgh"|shuffle', 1),
        ('include "unused" .', 1),
        ("tpl `{{ randInt 0 1000 }}` .", 0),
    ],
)
@HELM_4_ONLY
async def test_a_reached_call_with_few_results_gets_the_extra_renders(
    tools: AgentTools, tmp_path: Path, pipeline: str, copy_count: int
) -> None:
    runner = HelmRunner()
    inputs = make_inputs(tmp_path / "web", pipeline, unused=UNUSED_SHUFFLE)
    output = await runner.template(tools, await get_helm(tools), inputs)
    assert output.second_render not in (None, output.text)
    assert runner.run_count == 1 + copy_count + 5


@HELM_4_ONLY
async def test_a_call_that_only_one_order_reaches_gets_the_extra_renders(
    tools: AgentTools, tmp_path: Path
) -> None:
    runner = HelmRunner()
    inputs = make_inputs(tmp_path / "web", 'and (eq (keys . | first) "b") (randInt 0 2)')
    await runner.template(tools, await get_helm(tools), inputs)
    assert runner.run_count == 4 + 5


@pytest.mark.parametrize("unused", [UNUSED_CALL, UNUSED_SHUFFLE])
@pytest.mark.parametrize(
    ("pipeline", "is_random"),
    [
        ('keys (dict "b" 1) (dict "a" 1)', False),
        ('dict "a" 1 | keys (dict "c" 1) (dict "b" 1) | first', False),
        ('keys (dict (keys (dict "d" 1) (dict "c" 1) | first) 1) dict (dict "a" 1)', False),
        ('keys (dict "c" 1) .', True),
        ('. | keys (dict "c" 1)', True),
    ],
)
@HELM_4_ONLY
async def test_several_maps_are_listed_one_after_the_other(
    tools: AgentTools, tmp_path: Path, pipeline: str, is_random: bool, unused: str
) -> None:
    runner = HelmRunner()
    inputs = make_inputs(tmp_path / "web", pipeline, unused=unused)
    output = await runner.template(tools, await get_helm(tools), inputs)
    assert (output.second_render not in (None, output.text)) is is_random
    assert runner.run_count == (4 if is_random else 2)
