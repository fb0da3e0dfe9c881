"""The agent `helm` with the real helm: charts in git, packed and broken ones, and secrets."""

import asyncio
import json
import shutil
import subprocess
from collections import Counter
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentError, AgentRejected
from foretell.frozen import replace
from foretell.kubernetes.agent.compare import UNKNOWN_BASE_NOTE
from foretell.kubernetes.helm import chart_info, client
from foretell.kubernetes.helm.fingerprint import fingerprint_chart
from foretell.kubernetes.source_agents.helm_agent import HelmAgent
from foretell.model.inputs.context import Checkout
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import CompareSettings, IgnoreEntry
from foretell.model.plan import CommitRef, InvocationId, JsonObject
from foretell.model.results.change import Action
from foretell.model.results.result import Done, KindResult
from foretell.reasons import Reason
from foretell.system.isolation.sandbox import CopyingIsolation
from foretell.system.memory_cache import ContentCache
from foretell.system.settings import make_settings
from foretell.testing.agents import (
    AgentCase,
    AgentContract,
    agent_tools,
    make_context,
    make_side,
    plan_until_done,
)
from tests.support.canary import assert_absent
from tests.support.forges.git_server import serve_git
from tests.support.git import commit_files, write_files
from tests.support.kubernetes.gitops import join_details, list_reasons

CANARY = "canary-8d1f-secret"

DEPLOYMENT = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: {{ .Release.Name }}, namespace: {{ .Release.Namespace }}}
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
        - name: web
          image: "web:{{ .Values.tag }}"
          env: [{name: GREETING, value: {{ .Values.greeting | quote }}}]
"""
HASH = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: hash}
data: {hash: {{ sha256sum .Values.password }}}
"""
SECRET = """\
apiVersion: v1
kind: Secret
metadata: {name: web}
stringData: {password: {{ .Values.password | quote }}}
"""


@dataclass(frozen=True)
class Charts:
    """A repository with one chart."""

    directory: Path

    def write(self, name: str, content: str) -> None:
        write_files(self.directory, {name: content})

    def commit(self) -> Checkout:
        return Checkout(str(self.directory), commit_files(self.directory))


@pytest.fixture
def charts(tmp_path: Path) -> Charts:
    directory = tmp_path / "repository"
    charts = Charts(directory)
    charts.write("charts/web/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n")
    charts.write(
        "charts/web/values.yaml",
        "replicas: 1\ntag: v1\ngreeting: hello\npassword: from-the-chart\n",
    )
    charts.write("charts/web/templates/deployment.yaml", DEPLOYMENT)
    charts.write("charts/web/templates/secret.yaml", SECRET)
    return charts


HELM_4_ONLY = pytest.mark.parametrize("tools", ["helm4"], indirect=True)
"""For tests of Foretell's own logic, which the other tool would only repeat."""


@pytest.fixture(params=["helm4", "helm3"])
async def tools(
    request: pytest.FixtureRequest, real_tool: Callable[[str], Path], tmp_path: Path
) -> AsyncIterator[AgentTools]:
    settings = make_settings(
        helm=real_tool(request.param),
        cache_dir=tmp_path / "cache",
        chart_roots=(tmp_path / "roots", tmp_path / "repository"),
        private_hosts=("127.0.0.1",),
    )
    async with agent_tools(settings, environ={"TOKEN": CANARY}) as tools:
        yield tools


CONFIG: JsonObject = {"chart": "charts/web", "values": {"tag": "{{ release.version.tag }}"}}


async def run_plan(
    tools: AgentTools,
    *,
    checkout: Checkout | None,
    config: JsonObject = CONFIG,
    current: Checkout | None = None,
    **overrides: Any,
) -> Done:
    context = make_context(
        "helm",
        current=make_side(config, tag="v1", checkout=current, **overrides) if current else None,
        proposed=make_side(config, tag="v2", checkout=checkout, **overrides),
    )
    outcome = await HelmAgent(tools).plan_masked(context, None)
    assert isinstance(outcome, Done)
    return outcome


async def get_plan_error(
    tools: AgentTools, checkout: Checkout | None, config: JsonObject, **overrides: Any
) -> AgentError:
    with pytest.raises(AgentError) as caught:
        await run_plan(tools, checkout=checkout, config=config, **overrides)
    return caught.value


def index_by_kind(outcome: Done) -> dict[str, KindResult]:
    return {str(result.kind): result for result in outcome.results}


@HELM_4_ONLY
class TestContract(AgentContract):
    @pytest.fixture
    def case(self, tools: AgentTools, charts: Charts) -> AgentCase:
        checkout = charts.commit()
        config = {**CONFIG, "values": {"password": {"env": "TOKEN"}, "greeting": {"env": "TOKEN"}}}
        charts.write("charts/web/templates/fail.yaml", "{{ fail .Values.password }}")
        broken = charts.commit()
        return AgentCase(
            HelmAgent(tools),
            make_context("helm", current=None, proposed=make_side(config, checkout=checkout)),
            make_context("helm", current=None, proposed=make_side(config, checkout=broken)),
            (CANARY,),
        )


async def test_a_new_tag_changes_one_object_and_one_value(
    tools: AgentTools, charts: Charts
) -> None:
    checkout = charts.commit()
    results = index_by_kind(await run_plan(tools, checkout=checkout, current=checkout))
    (change,) = results["manifest"].resources
    assert (change.kind, change.name, change.action) == ("Deployment", "web", Action.MODIFY)
    assert "image: web:v1" in change.diff
    assert (results["manifest"].additions, results["manifest"].deletions) == (1, 1)
    assert results["values"].has_changes is True
    assert "+tag: v2" in (results["values"].diff or "")


@HELM_4_ONLY
async def test_ignored_differences_are_no_change_and_masked_values_are_in_no_result(
    tools: AgentTools, charts: Charts
) -> None:
    checkout = charts.commit()
    values: JsonObject = {"chart": "charts/web", "values": {"greeting": "{{ variables.said }}"}}
    context = make_context(
        "helm",
        current=make_side(values, checkout=checkout, variables={"said": "quietly-before"}),
        proposed=make_side(values, checkout=checkout, variables={"said": "quietly-after"}),
    )
    greeting = '.spec.template.spec.containers[].env[] | select(.name == "GREETING")'
    settings = (
        CompareSettings(mask_names=("greeting",)),
        CompareSettings((IgnoreEntry(jq=(greeting,), kind="Deployment"),), ("greeting",)),
    )
    outcomes = []
    for compare in settings:
        outcome = await HelmAgent(tools).plan_masked(replace(context, compare=compare), None)
        assert isinstance(outcome, Done)
        assert "quietly" not in repr(outcome)
        manifest = index_by_kind(outcome)["manifest"]
        outcomes.append((manifest.has_changes, manifest.suppressed, outcome.message))
    masked, hidden = outcomes
    assert masked[:2] == (True, 0)
    assert hidden[:2] == (False, 1)
    assert "1 object with only suppressed changes" in hidden[2]


@HELM_4_ONLY
async def test_two_revisions_of_a_chart_are_compared(tools: AgentTools, charts: Charts) -> None:
    base = charts.commit()
    charts.write(
        "charts/web/templates/service.yaml", "apiVersion: v1\nkind: Service\nmetadata: {name: s}\n"
    )
    (charts.directory / "charts/web/templates/secret.yaml").unlink()
    head = charts.commit()
    outcome = await run_plan(tools, checkout=head, current=base)
    actions = {
        change.kind: change.action for change in index_by_kind(outcome)["manifest"].resources
    }
    assert actions == {
        "Service": Action.ADD,
        "Secret": Action.DELETE,
        "Deployment": Action.MODIFY,
    }


@HELM_4_ONLY
async def test_an_unknown_current_side_is_a_new_target(tools: AgentTools, charts: Charts) -> None:
    outcome = await run_plan(tools, checkout=charts.commit())
    changes = index_by_kind(outcome)["manifest"].resources
    assert {change.action for change in changes} == {Action.ADD}
    assert all("new target" in change.tags for change in changes)
    assert UNKNOWN_BASE_NOTE in outcome.message


@HELM_4_ONLY
async def test_a_removed_target_deletes_everything(tools: AgentTools, charts: Charts) -> None:
    side = make_side(CONFIG, checkout=charts.commit())
    outcome = await HelmAgent(tools).plan_masked(
        make_context("helm", current=side, proposed=None), None
    )
    assert isinstance(outcome, Done)
    assert {change.action for change in index_by_kind(outcome)["manifest"].resources} == {
        Action.DELETE
    }


async def test_a_changed_secret_shows_without_its_value(tools: AgentTools, charts: Charts) -> None:
    checkout = charts.commit()
    config = {**CONFIG, "values": {"password": "{{ variables.password }}", "tag": "same"}}
    sides = [
        make_side(config, checkout=checkout, variables={"password": password})
        for password in ("old-hunter2", {"env": "TOKEN"})
    ]
    outcome = await HelmAgent(tools).plan_masked(
        make_context("helm", current=sides[0], proposed=sides[1]), None
    )
    assert isinstance(outcome, Done)
    results = index_by_kind(outcome)
    (change,) = results["manifest"].resources
    assert (change.kind, change.action) == ("Secret", Action.MODIFY)
    assert results["values"].has_changes is True
    for secret in (CANARY, "old-hunter2"):
        assert_absent(secret, repr(outcome))


async def test_a_referenced_secret_and_one_of_the_chart_are_masked_outside_of_secrets(
    tools: AgentTools, charts: Charts
) -> None:
    config = {**CONFIG, "values": {"greeting": "hello {{ variables.name }}"}}
    outcome = await run_plan(
        tools, checkout=charts.commit(), config=config, variables={"name": {"env": "TOKEN"}}
    )
    assert CANARY not in repr(outcome)
    assert_absent("from-the-chart", repr(outcome))
    assert "hello ***" in index_by_kind(outcome)["manifest"].proposed


async def test_a_chart_gets_placeholders_and_no_secret(tools: AgentTools, charts: Charts) -> None:
    charts.write(
        "charts/web/templates/note.yaml",
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: note}\ndata:\n"
        '  parts: {{ .Values.password | splitList "" | join "-" }}\n'
        "  hash: {{ .Values.password | sha256sum }}\n"
        "  length: {{ len .Values.password | quote }}\n"
        "  decoded: {{ .Values.password | b64dec | quote }}\n"
        "  guess: is it canary-8d1f-secret?\n",
    )
    checkout, config = (
        charts.commit(),
        {**CONFIG, "values": {"password": "{{ variables.password }}"}},
    )
    overrides = {"config": config, "variables": {"password": {"env": "TOKEN"}}}
    outcome = await run_plan(tools, checkout=checkout, current=checkout, **overrides)
    assert not any(result.has_changes for result in outcome.results)
    text = index_by_kind(outcome)["manifest"].proposed
    assert "-".join(CANARY) not in text
    assert sha256(CANARY.encode()).hexdigest() not in text
    assert 'length: "32"' in text
    assert "guess: is it canary-8d1f-secret?" in text, "a mask would confirm the guess"
    charts.write("charts/web/templates/note.yaml", '{{ fail (print "x" .Values.password) }}')
    error = await get_plan_error(tools, charts.commit(), **overrides)
    assert CANARY not in error.message
    assert "add `placeholder` to the secret's reference" in error.message


@pytest.mark.parametrize("keyword", ["$ref", "$schema", r"\u0024ref"])
async def test_a_schema_cannot_read_files(
    tools: AgentTools, charts: Charts, tmp_path: Path, keyword: str
) -> None:
    (tmp_path / "secret.json").write_text(json.dumps({"const": CANARY}))
    schema = f'{{"properties": {{"tag": {{"{keyword}": "file://{tmp_path}/secret.json"}}}}}}'
    charts.write("charts/web/values.schema.json", schema)
    outcome = await run_plan(tools, checkout=charts.commit())
    assert CANARY not in repr(outcome)
    assert (Reason.NOT_CHECKED, "") in list_reasons(outcome, preexisting=True)


async def test_a_schema_without_references_is_checked(tools: AgentTools, charts: Charts) -> None:
    charts.write("charts/web/values.schema.json", '{"properties": {"tag": {"const": "x"}}}')
    assert "/tag" in (await get_plan_error(tools, charts.commit(), CONFIG)).message


async def test_a_server_and_a_command_line_give_the_same_result(
    tools: AgentTools, charts: Charts
) -> None:
    charts.write("env/web.yaml", "greeting: '{{ variables.password }}'\nlogin: {env: TOKEN}\n")
    config = {
        **CONFIG,
        "valuesFiles": ["env/web.yaml"],
        "values": {"password": "{{ variables.password }}"},
    }
    charts.write("charts/web/templates/hash.yaml", HASH)
    checkout, variables = charts.commit(), {"password": {"env": "TOKEN"}}
    local = replace(tools, settings=replace(tools.settings, trusted=True), cache=ContentCache())
    results = [
        (await run_plan(agent_tools, checkout=checkout, config=config, variables=variables)).results
        for agent_tools in (tools, local)
    ]
    assert results[0] == results[1]
    text = results[0][1].proposed
    assert "{{ variables.password }}" in text, "a values file can't use templates or references"
    assert "env: TOKEN" in text


@HELM_4_ONLY
async def test_the_config_of_a_version_cannot_reference_a_secret(
    tools: AgentTools, charts: Charts
) -> None:
    config = {**CONFIG, "values": {"extra": "{{ release.version.config.extra }}"}}
    reference = {"extra": {"env": "TOKEN"}}
    outcome = await run_plan(
        tools, checkout=charts.commit(), config=config, version_config=reference
    )
    assert "TOKEN" in index_by_kind(outcome)["values"].proposed
    assert CANARY not in repr(outcome)


@HELM_4_ONLY
async def test_values_override_values_files(tools: AgentTools, charts: Charts) -> None:
    charts.write("env/a.yaml", "replicas: 5\ngreeting: file\n")
    charts.write("env/b.yaml", "greeting: later file\n")
    config = {
        "chart": "charts/web",
        "valuesFiles": ["env/a.yaml", "env/b.yaml"],
        "values": {"tag": "x"},
    }
    outcome = await run_plan(tools, checkout=charts.commit(), config=config)
    text = index_by_kind(outcome)["manifest"].proposed
    assert "replicas: 5" in text
    assert "later file" in text
    assert "web:x" in text


async def test_the_chart_sees_release_namespace_version_and_apis(
    tools: AgentTools, charts: Charts
) -> None:
    charts.write(
        "charts/web/templates/facts.yaml",
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: facts}\ndata:\n"
        "  facts: {{ .Release.Name }}/{{ .Release.Namespace }}"
        "/{{ .Capabilities.KubeVersion.Version }}"
        '/{{ .Capabilities.APIVersions.Has "example.test/v1/Thing" }}\n',
    )
    config = {
        **CONFIG,
        "releaseName": "shop",
        "namespace": "prod",
        "kubeVersion": "1.31.2",
        "apiVersions": ["example.test/v1/Thing"],
    }
    outcome = await run_plan(tools, checkout=charts.commit(), config=config)
    text = index_by_kind(outcome)["manifest"].proposed
    assert "shop/prod/v1.31.2/true" in text


@HELM_4_ONLY
async def test_cluster_lookups_are_noted(tools: AgentTools, charts: Charts) -> None:
    charts.write(
        "charts/web/templates/monitor.yaml",
        '{{ if .Capabilities.APIVersions.Has "acme.test/v1" }}{{ fail "is known" }}{{ end }}\n'
        '{{ $old := lookup "v1" "Secret" .Release.Namespace "web" }}\n',
    )
    checkout = charts.commit()
    outcome = await run_plan(tools, checkout=checkout, current=checkout)
    details = join_details(outcome, Reason.ASKS_CLUSTER, preexisting=True)
    assert "`apiVersions`" in details
    assert "`lookup`" in details

    config = {**CONFIG, "apiVersions": ["example.test/v1"]}
    outcome = await run_plan(tools, checkout=checkout, current=checkout, config=config)
    details = join_details(outcome, Reason.ASKS_CLUSTER, preexisting=True)
    assert "`apiVersions`" not in details
    assert "`lookup`" in details


async def test_a_packed_chart_renders_the_same_as_its_directory(
    tools: AgentTools, charts: Charts, tmp_path: Path
) -> None:
    packed = charts.directory / "web-1.0.0.tgz"
    subprocess.run(
        ["tar", "czf", str(packed), "-C", "charts", "web"], cwd=charts.directory, check=True
    )
    checkout = charts.commit()
    directory = index_by_kind(await run_plan(tools, checkout=checkout))["manifest"].proposed
    config = {**CONFIG, "chart": "web-1.0.0.tgz"}
    outcome = await run_plan(tools, checkout=checkout, config=config)
    assert index_by_kind(outcome)["manifest"].proposed == directory


@HELM_4_ONLY
async def test_a_dependency_next_to_the_chart_is_used(tools: AgentTools, charts: Charts) -> None:
    charts.write("charts/lib/Chart.yaml", "apiVersion: v2\nname: lib\nversion: 0.1.0\n")
    charts.write(
        "charts/lib/templates/x.yaml", "apiVersion: v1\nkind: Service\nmetadata: {name: lib}\n"
    )
    charts.write(
        "charts/web/Chart.yaml",
        "apiVersion: v2\nname: web\nversion: 1.0.0\n"
        "dependencies: [{name: lib, version: 0.1.0, repository: 'file://../lib'}]\n",
    )
    outcome = await run_plan(tools, checkout=charts.commit())
    assert "Service" in {change.kind for change in index_by_kind(outcome)["manifest"].resources}


def write_queue_chart(charts: Charts, directory: str, version: str) -> None:
    charts.write(f"{directory}/Chart.yaml", f"apiVersion: v2\nname: queue\nversion: {version}\n")
    charts.write(
        f"{directory}/templates/x.yaml",
        "apiVersion: v1\nkind: ConfigMap\n"
        "metadata: {name: '{{ .Chart.Name }}-{{ .Chart.Version }}'}\n",
    )


def write_dependencies(charts: Charts, *dependencies: str) -> None:
    entries = "".join(f"  - {{name: queue, {dependency}}}\n" for dependency in dependencies)
    charts.write(
        "charts/web/Chart.yaml",
        f"apiVersion: v2\nname: web\nversion: 1.0.0\ndependencies:\n{entries}",
    )


async def list_config_maps(tools: AgentTools, charts: Charts) -> set[str]:
    """Return the names of the ConfigMaps: each queue renders one."""
    outcome = await run_plan(tools, checkout=charts.commit())
    return {c.name for c in index_by_kind(outcome)["manifest"].resources if c.kind == "ConfigMap"}


async def test_a_local_chart_is_a_dependency_under_several_aliases(
    tools: AgentTools, charts: Charts
) -> None:
    write_queue_chart(charts, "charts/queue", "1.2.0")
    local = "version: 1.2.0, repository: 'file://../queue'"
    write_dependencies(
        charts,
        f"alias: fast, {local}",
        f"alias: slow, {local}",
        f"{local}, condition: batch.enabled",
    )
    charts.write("charts/web/values.yaml", "{batch: {enabled: false}, replicas: 1, tag: v1}")
    assert await list_config_maps(tools, charts) == {"fast-1.2.0", "slow-1.2.0"}


async def test_a_chart_has_two_versions_of_one_dependency(
    tools: AgentTools, charts: Charts
) -> None:
    write_queue_chart(charts, "charts/queue-1", "1.2.0")
    write_queue_chart(charts, "charts/queue-2", "2.0.0")
    write_dependencies(
        charts,
        "alias: old, version: 1.2.0, repository: 'file://../queue-1'",
        "alias: new, version: 2.0.0, repository: 'file://../queue-2'",
    )
    assert await list_config_maps(tools, charts) == {"old-1.2.0", "new-2.0.0"}
    write_queue_chart(charts, "charts/web/charts/queue", "1.2.0")
    assert await list_config_maps(tools, charts) == {"old-1.2.0", "new-2.0.0"}


@HELM_4_ONLY
async def test_a_missing_dependency_is_named(tools: AgentTools, charts: Charts) -> None:
    charts.write(
        "charts/web/Chart.yaml",
        "apiVersion: v2\nname: web\nversion: 1.0.0\n"
        "dependencies: [{name: db, version: 1.0.0, repository: 'https://charts.example.test'}]\n",
    )
    error = await get_plan_error(tools, charts.commit(), CONFIG)
    assert "needs db from https://charts.example.test" in error.message
    assert "helm dependency build" in error.message


@HELM_4_ONLY
@pytest.mark.parametrize(
    "call", ["now | unixEpoch", 'date "150405" .Release.Time', 'dateInZone "150405" "" "UTC"']
)
async def test_a_timestamp_is_non_deterministic(
    tools: AgentTools, charts: Charts, call: str
) -> None:
    template = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: t}\ndata: {t: '{{ CALL }}'}\n"
    charts.write("charts/web/templates/time.yaml", template.replace("CALL", call))
    checkout = charts.commit()
    outcome = await run_plan(tools, checkout=checkout, current=checkout)
    (change,) = (change for change in outcome.results[0].resources if change.name == "t")
    assert change.tags == ("non-deterministic: data.t",)


@HELM_4_ONLY
async def test_random_values_are_no_change(tools: AgentTools, charts: Charts) -> None:
    charts.write(
        "charts/web/templates/random.yaml",
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: r}\ndata: {id: {{ randAlphaNum 12 }}}\n",
    )
    checkout = charts.commit()
    config = {"chart": "charts/web"}
    outcome = await run_plan(tools, checkout=checkout, current=checkout, config=config)
    assert index_by_kind(outcome)["manifest"].has_changes is False


@HELM_4_ONLY
async def test_the_same_inputs_are_rendered_once_for_all_targets(
    tools: AgentTools, charts: Charts
) -> None:
    checkout = charts.commit()
    agent = HelmAgent(tools)
    contexts = [
        replace(
            make_context(
                "helm",
                current=make_side(CONFIG, tag="v1", checkout=checkout),
                proposed=make_side(CONFIG, tag=f"v{2 + number % 2}", checkout=checkout),
            ),
            invocation_id=InvocationId(f"i-{number}"),
        )
        for number in range(10)
    ]
    await asyncio.gather(*(agent.plan_masked(context, None) for context in contexts))
    assert agent.shared.helm.run_count == 3


class CountingIsolation(CopyingIsolation):
    def __init__(self) -> None:
        self.calls: Counter[str] = Counter()

    async def run(self, function: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        self.calls[function.__name__] += 1
        return await super().run(function, *args, **kwargs)


async def plan_results(tools: AgentTools, context: DispatchContext) -> list[KindResult]:
    outcome = await HelmAgent(tools).plan_masked(context, None)
    assert isinstance(outcome, Done)
    return list(outcome.results)


@HELM_4_ONLY
async def test_a_chart_is_read_once_for_targets_with_different_values(
    tools: AgentTools, charts: Charts
) -> None:
    write_queue_chart(charts, "charts/queue", "1.0.0")
    charts.write(
        "charts/web/Chart.yaml",
        "apiVersion: v2\nname: web\nversion: 1.0.0\n"
        "dependencies: [{name: queue, version: '*', repository: 'file://../queue'}]\n",
    )
    base = charts.commit()
    write_queue_chart(charts, "charts/queue", "2.0.0")
    head = charts.commit()
    contexts = [
        make_context(
            "helm",
            current=make_side({**CONFIG, "chart": chart}, tag=tag, checkout=base),
            proposed=make_side({**CONFIG, "chart": chart}, tag=tag, checkout=head),
        )
        for chart in ("charts/web", "charts/queue")
        for tag in ("v1", "v2")
    ]
    isolation = CountingIsolation()
    trusted = replace(tools, settings=replace(tools.settings, trusted=True))

    for context in contexts:
        results = await plan_results(replace(trusted, isolation=isolation), context)
        assert results[0].has_changes
        assert results == await plan_results(replace(trusted, cache=ContentCache()), context)

    # Two charts at two revisions.
    assert isolation.calls["open_chart"] == isolation.calls["find_dependencies_to_pull"] == 4

    # A long plan can outlive the copies on disk.
    shutil.rmtree(tools.settings.cache_dir / "charts")
    side = make_side({**CONFIG, "chart": "charts/web"}, tag="v4", checkout=head)
    assert await plan_results(trusted, make_context("helm", current=None, proposed=side))


@HELM_4_ONLY
async def test_a_chart_is_inspected_once(
    tools: AgentTools, charts: Charts, monkeypatch: pytest.MonkeyPatch
) -> None:
    inspect = Mock(wraps=fingerprint_chart)
    monkeypatch.setattr(chart_info, "fingerprint_chart", inspect)
    trusted = replace(tools, settings=replace(tools.settings, trusted=True))  # it may pull charts
    await run_plan(trusted, checkout=charts.commit())
    assert inspect.call_count == 1


@HELM_4_ONLY
async def test_each_distinct_output_is_parsed_once(tools: AgentTools, charts: Charts) -> None:
    template = DEPLOYMENT.replace(".Values.greeting", '.Capabilities.APIVersions.Has "a.test/v1"')
    charts.write("charts/web/templates/deployment.yaml", template)
    isolation = CountingIsolation()
    agent = HelmAgent(replace(tools, isolation=isolation))

    has_api = []
    for api in ("b.test/v1", "c.test/v1", "a.test/v1"):
        side = make_side({**CONFIG, "apiVersions": [api]})
        done, _ = await plan_until_done(agent, make_context("helm", current=None, proposed=side))
        has_api.append('value: "true"' in done.results[0].proposed)

    assert has_api == [False, False, True]
    assert isolation.calls["read_release_output"] == 2


@HELM_4_ONLY
async def test_the_next_plan_reads_an_edited_directory_again(
    tools: AgentTools, charts: Charts
) -> None:
    agent = HelmAgent(tools)
    side = make_side(CONFIG)
    await plan_until_done(agent, make_context("helm", current=None, proposed=side))

    charts.write("charts/web/templates/deployment.yaml", DEPLOYMENT.replace("GREETING", "EDITED"))
    context = make_context("helm", current=None, proposed=side, plan="p-2")
    done, _ = await plan_until_done(agent, context)
    assert "EDITED" in done.results[0].proposed


INVALID_CONFIGS: list[tuple[JsonObject, str]] = [
    ({"chart": "charts/nowhere"}, "there is no chart charts/nowhere"),
    ({"chart": "../outside"}, "outside"),
    ({"chart": "/etc"}, "outside"),
    ({"chart": "charts/web/Chart.yaml"}, "expected a directory or a packed chart"),
    ({}, "chart: missing"),
    ({**CONFIG, "valuesFiles": ["nope.yaml"]}, "there is no values file nope.yaml"),
    ({**CONFIG, "valuesFiles": ["../../x.yaml"]}, "outside"),
    ({**CONFIG, "releaseName": "Not Valid"}, "releaseName: expected"),
    ({**CONFIG, "kubeVersion": "latest"}, "kubeVersion: expected"),
    ({**CONFIG, "apiVersions": ["--output-dir=/tmp"]}, "apiVersions[0]: expected"),
    ({**CONFIG, "namespaec": "x"}, "did you mean 'namespace'?"),
    ({**CONFIG, "values": {"a": "{{ variables.nope }}"}}, "nope"),
    ({**CONFIG, "values": {"a": {"env": "MISSING"}}}, "{env: MISSING} is missing"),
    ({**CONFIG, "kubeconfig": "/root-kubeconfig"}, "kubeconfig: expected a reference"),
]


@pytest.mark.parametrize(("config", "message"), INVALID_CONFIGS)
@HELM_4_ONLY
async def test_the_error_for_an_invalid_config_names_the_key(
    tools: AgentTools, charts: Charts, config: JsonObject, message: str
) -> None:
    error = await get_plan_error(tools, charts.commit(), config)
    assert isinstance(error, AgentRejected)
    assert message in error.message


@HELM_4_ONLY
async def test_a_missing_revision_is_named(tools: AgentTools, charts: Charts) -> None:
    charts.commit()
    error = await get_plan_error(tools, Checkout(str(charts.directory), "no-such-branch"), CONFIG)
    assert "no-such-branch not found" in error.message


async def test_the_error_of_a_broken_chart_has_no_local_paths(
    tools: AgentTools, charts: Charts, tmp_path: Path
) -> None:
    charts.write("charts/web/templates/broken.yaml", "a: {{ .Values.tag | nosuchfunction }}\n")
    error = await get_plan_error(tools, charts.commit(), CONFIG)
    assert "nosuchfunction" in error.message
    assert "broken.yaml" in error.message
    assert str(tmp_path) not in error.message
    assert "/tmp" not in error.message


async def test_the_error_of_a_broken_link_has_no_local_paths(
    tools: AgentTools, charts: Charts
) -> None:
    (charts.directory / "charts/web/templates/link.yaml").symlink_to("../../missing.yaml")
    error = await get_plan_error(tools, charts.commit(), CONFIG)
    assert " charts/missing.yaml" in error.message
    assert "/tmp" not in error.message


async def test_a_password_in_a_template_error_is_masked(tools: AgentTools, charts: Charts) -> None:
    charts.write("charts/web/templates/fail.yaml", '{{ fail (print "bad: " .Values.password) }}')
    error = await get_plan_error(tools, charts.commit(), CONFIG)
    assert "bad: ***" in error.message
    assert "from-the-chart" not in error.message


@HELM_4_ONLY
async def test_an_endless_template_is_a_timeout(tools: AgentTools, charts: Charts) -> None:
    charts.write(
        "charts/web/templates/endless.yaml",
        '{{ range until 1000000 }}{{ range until 1000000 }}{{ $x := "a" }}{{ end }}{{ end }}\n',
    )
    error = await get_plan_error(tools, charts.commit(), {**CONFIG, "timeout": "1s"})
    assert error.reason in ("timeout", "rejected")
    assert ("1 s" if error.reason == "timeout" else "memory") in error.message


@HELM_4_ONLY
async def test_too_much_output_is_refused(
    tools: AgentTools, charts: Charts, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert client.MAX_OUTPUT_BYTES == 20 * 1024**2  # helm takes seconds to print that much
    monkeypatch.setattr(client, "MAX_OUTPUT_BYTES", 200_000)
    charts.write("charts/web/templates/big.yaml", '# {{ repeat 220000 "x" }}\na: b\n')
    error = await get_plan_error(tools, charts.commit(), CONFIG)
    assert "printed more than" in error.message


@HELM_4_ONLY
async def test_a_link_out_of_the_repository_is_refused(
    tools: AgentTools, charts: Charts, tmp_path: Path
) -> None:
    (tmp_path / "secret").write_text(CANARY)
    (charts.directory / "charts/web/templates/link.yaml").symlink_to(tmp_path / "secret")
    error = await get_plan_error(tools, charts.commit(), CONFIG)
    assert "outside" in error.message
    assert CANARY not in error.message


@HELM_4_ONLY
async def test_a_server_reads_only_the_chart_roots(
    tools: AgentTools, charts: Charts, tmp_path: Path
) -> None:
    charts.commit()
    settings = replace(tools.settings, chart_roots=(tmp_path / "roots",))
    tools = replace(tools, settings=settings)
    for config in (
        {"chart": str(charts.directory / "charts/web")},
        {"chart": "charts/web", "repoURL": str(charts.directory)},
        {"chart": "charts/web", "repoURL": f"file://{charts.directory}"},
    ):
        error = await get_plan_error(tools, None, config)
        assert "FORETELL_CHART_ROOTS" in error.message
    roots = tmp_path / "roots"
    roots.mkdir()
    (roots / "way-out").symlink_to(charts.directory)
    error = await get_plan_error(tools, None, {"chart": "way-out/charts/web"})
    assert "FORETELL_CHART_ROOTS" in error.message
    charts.directory.rename(roots / "repository")
    for config in (
        {"chart": "repository/charts/web"},
        {"chart": "charts/web", "repoURL": str(roots / "repository"), "revision": "main"},
    ):
        assert (await run_plan(tools, checkout=None, config=config)).results


@HELM_4_ONLY
async def test_only_the_command_line_reads_paths_without_a_setting(
    tools: AgentTools, charts: Charts
) -> None:
    config = {"chart": str(charts.directory / "charts/web")}
    server = replace(tools, settings=replace(tools.settings, chart_roots=()))
    assert "FORETELL_CHART_ROOTS" in (await get_plan_error(server, None, config)).message
    local = replace(server, settings=replace(server.settings, trusted=True))
    assert (await run_plan(local, checkout=None, config=config)).results


async def test_a_chart_does_not_see_the_servers_environment(
    tools: AgentTools, charts: Charts, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HELM_DRIVER", CANARY)  # helm fails if it sees an unknown driver
    outcome = await run_plan(tools, checkout=charts.commit())
    assert CANARY not in repr(outcome)


async def test_a_missing_helm_is_a_one_line_error(charts: Charts, tmp_path: Path) -> None:
    async with agent_tools(make_settings(helm=tmp_path / "no-helm")) as tools:
        error = await get_plan_error(tools, charts.commit(), CONFIG)
    assert "helm" in error.message
    assert "\n" not in error.message


@HELM_4_ONLY
async def test_a_change_names_its_template_in_the_pull_requests_repository(
    tools: AgentTools, charts: Charts, tmp_path: Path
) -> None:
    checkout = charts.commit()
    served = tmp_path / "served" / "acme"
    served.mkdir(parents=True)
    charts.directory.rename(served / "shop")
    with serve_git(served.parent) as address:
        chart: JsonObject = {**CONFIG, "repoURL": f"{address}/acme/shop"}
        for repo, file in (("Shop", "charts/web/templates/deployment.yaml"), ("other", "")):
            side = make_side({**chart, "revision": checkout.revision}, tag="v2")
            head = CommitRef("acme", repo, checkout.revision, 7)
            context = replace(make_context("helm", current=None, proposed=side), github=head)
            outcome = await HelmAgent(tools).plan_masked(context, None)
            assert isinstance(outcome, Done)
            files = {
                resource.kind: resource.file
                for resource in index_by_kind(outcome)["manifest"].resources
            }
            assert files["Deployment"] == file


@HELM_4_ONLY
async def test_head_and_its_branch_are_one_commit_in_a_plan(
    tools: AgentTools, charts: Charts
) -> None:
    def push() -> None:
        charts.write("charts/web/values.yaml", f"replicas: 1\ntag: v-{charts.commit().revision}\n")
        charts.commit()

    agent = HelmAgent(tools)
    renders = set()
    with serve_git(charts.directory.parent, push) as url:
        config = {"chart": "charts/web", "repoURL": f"{url}/repository"}
        current, proposed = make_side(config), make_side(config | {"revision": "main"})
        for plan in ("p-1", "p-2"):
            context = make_context("helm", current=current, proposed=proposed, plan=plan)
            outcome = await agent.plan_masked(context, None)
            assert isinstance(outcome, Done)
            assert outcome.results[0].has_changes is False
            renders.add(outcome.results[0].proposed)
    assert len(renders) == 2


@HELM_4_ONLY
async def test_a_fixed_value_that_becomes_random_is_a_change(
    tools: AgentTools, charts: Charts
) -> None:
    fixed = charts.commit()
    charts.write("charts/web/templates/secret.yaml", SECRET.replace(".Values.password", "uuidv4"))
    random = charts.commit()
    for current, checkout in ((fixed, random), (random, fixed)):
        outcome = await run_plan(
            tools, checkout=checkout, current=current, config={"chart": "charts/web"}
        )
        assert index_by_kind(outcome)["manifest"].has_changes is True


async def test_a_password_that_yaml_reads_as_an_alias_is_not_in_the_error(
    tools: AgentTools, charts: Charts
) -> None:
    charts.write("charts/web/templates/secret.yaml", SECRET.replace(" | quote }}", " }} "))
    config = {"chart": "charts/web", "values": {"password": f"*{CANARY}"}}
    error = await get_plan_error(tools, charts.commit(), config)
    assert "quote the value that starts with *" in error.message
    assert_absent(CANARY, error.message)


async def test_a_password_in_the_defaults_of_a_dependency_is_masked(
    tools: AgentTools, charts: Charts
) -> None:
    write_queue_chart(charts, "charts/queue", "1.2.0")
    write_dependencies(charts, "version: 1.2.0, repository: 'file://../queue'")
    charts.write("charts/queue/values.yaml", f"password: {CANARY}\n")
    charts.write("charts/queue/templates/y.yaml", HASH.replace("sha256sum", "quote"))
    assert_absent(CANARY, repr(await run_plan(tools, checkout=charts.commit())))


@pytest.mark.parametrize(
    ("tools", "directory"),
    [("helm3", "charts/queue"), ("helm4", "charts/queue/charts/queue")],
    indirect=["tools"],
)
async def test_a_password_in_the_defaults_of_a_packed_dependency_is_masked(
    tools: AgentTools, charts: Charts, directory: str
) -> None:
    write_queue_chart(charts, "charts/web/charts/queue", "1.2.0")
    write_queue_chart(charts, f"charts/web/{directory}", "1.3.0")
    charts.write(f"charts/web/{directory}/values.yaml", f"password: {CANARY}\n")
    charts.write(f"charts/web/{directory}/templates/y.yaml", HASH.replace("sha256sum", "quote"))
    for chart in sorted(charts.directory.rglob("queue"), reverse=True):  # the innermost first
        archive = shutil.make_archive(str(chart), "gztar", chart.parent, chart.name)
        Path(archive).rename(chart.with_suffix(".tgz"))
        shutil.rmtree(chart)
    outcome = await run_plan(tools, checkout=charts.commit())
    assert "hash: (sensitive value)" in index_by_kind(outcome)["manifest"].proposed
    assert_absent(CANARY, repr(outcome))


@pytest.mark.parametrize("password", ["{Winter2024}", "Winter2024 #10"])
async def test_a_password_that_a_template_renders_without_quotes_is_masked(
    tools: AgentTools, charts: Charts, password: str
) -> None:
    charts.write(
        "charts/web/templates/y.yaml",
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\ndata:\n  a: {{ .Values.password }}",
    )
    config = {"chart": "charts/web", "values": {"password": password}}
    assert_absent(
        "Winter2024", repr(await run_plan(tools, checkout=charts.commit(), config=config))
    )


@HELM_4_ONLY
async def test_values_from_a_servers_inventory_are_masked_inside_a_secret(
    tools: AgentTools, charts: Charts
) -> None:
    entries = (
        "config: {{ toYaml .Values.config | quote }}, "
        'line: {{ printf "v1|%s" .Values.extra | quote }}'
    )
    secret = SECRET.replace("password: {{ .Values.password | quote }}", entries)
    charts.write("charts/web/templates/secret.yaml", secret)
    charts.write("charts/web/values.yaml", "replicas: 1\nconfig: {receiver: team-billing}\n")
    checkout = charts.commit()
    values = {"extra": "canary-2024-plum", "config": {"sender": "canary-plain"}}

    done = await run_plan(
        tools, checkout=checkout, current=checkout, config={"chart": "charts/web", "values": values}
    )

    assert "team-billing" in done.results[-1].proposed
    assert_absent("canary-", repr(done))
