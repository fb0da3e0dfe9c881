"""A plan renders few related sources with a remote chart, and says why each tool ran."""

import json
import logging
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
import structlog

from foretell.frozen import replace
from foretell.kubernetes.source_agents.directory_agent import DirectoryAgent
from foretell.model.inputs.context import Revisions
from foretell.model.results.result import Done
from foretell.reasons import Reason
from foretell.system import tool_log
from foretell.system.log import forward_tool_log
from foretell.testing.agents import plan_until_done
from foretell.text.yaml import dump
from tests.support.git import Files
from tests.support.helm.remote import FakeRemote, pack_chart
from tests.support.kubernetes.affected import count_runs, open_counting_planner
from tests.support.kubernetes.findings import workload
from tests.support.kubernetes.gitops import CANARY, CHART, URL, Planner, list_reasons, manifest

SETTINGS = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: {{ .Release.Name }}-settings}"


@pytest.fixture
async def planner(real_tool, tmp_path: Path) -> AsyncIterator[Planner]:
    async with open_counting_planner(real_tool, tmp_path) as planner:
        yield planner


def application(name: str, **source: object) -> str:
    return manifest("Application", name, source=source, destination={"namespace": "shop"})


def make_shop(planner: Planner, remote: FakeRemote, charts: int) -> Files:
    entry = {"apiVersion": "v2", "name": "web", "version": "1.2.3", "urls": ["web.tgz"]}
    remote.pages["/index.yaml"] = dump({"apiVersion": "v1", "entries": {"web": [entry]}}).encode()
    remote.pages["/web.tgz"] = pack_chart(planner.directory, SETTINGS).read_bytes()
    source = {"repoURL": remote.url, "chart": "web", "targetRevision": "1.2.3"}
    others = "".join(application(f"other{number}", **source) for number in range(charts))
    return {
        "cluster/all.yaml": application("api", repoURL=URL, path="api") + others,
        "api/flags.yaml": manifest("ConfigMap", "flags"),
        **make_api("flags"),
    }


def make_api(settings: str) -> Files:
    container = {"envFrom": [{"configMapRef": {"name": settings}}]}
    return {"api/api.yaml": json.dumps(workload(container=container))}


def list_checks(done: Done) -> set[str]:
    return {finding.check for finding in done.results[0].findings} - {"restart"}


@pytest.mark.parametrize(("charts", "is_complete"), [(10, True), (11, False)])
async def test_a_missing_object_is_reported_only_if_all_related_sources_are_rendered(
    planner: Planner, remote: FakeRemote, charts: int, is_complete: bool
) -> None:
    files = make_shop(planner, remote, charts)
    done = await planner.commit(files, make_api("flag"), allowedSources=[remote.url])
    assert count_runs(planner)["template"] == 10
    assert list_checks(done) == ({"missing-object"} if is_complete else set())
    reasons = list_reasons(done, preexisting=True)
    assert ((Reason.SKIPPED_RELATED_SOURCES, "") in reasons) != is_complete
    assert done.results[0].has_changes


@pytest.mark.parametrize("is_mandatory", [False, True])
async def test_a_mandatory_rule_needs_all_sources_of_an_application(
    planner: Planner, is_mandatory: bool
) -> None:
    chart = {"repoURL": "https://charts.invalid", "chart": "db", "targetRevision": "1.0.0"}
    application = manifest("Application", "web", sources=[chart, {"repoURL": URL, "path": "web"}])
    files = {"cluster/web.yaml": application, "web/a.yaml": manifest("ConfigMap", "a")}
    edits = {"web/b.yaml": manifest("ConfigMap", "b")}
    context = planner.make_context(files, edits, path="cluster", repoAliases=[URL])
    base, head = (side.checkout for side in (context.current, context.proposed) if side)
    assert base
    assert head
    context = replace(context, revisions=Revisions(base, head), has_mandatory_rules=is_mandatory)

    done, _ = await plan_until_done(DirectoryAgent(planner.tools), context)

    (hidden,) = (diagnostic for diagnostic in done.diagnostics if diagnostic.hides_objects)
    assert hidden.is_preexisting is not is_mandatory


async def test_a_mandatory_rule_gets_the_findings_of_all_related_sources(
    planner: Planner, remote: FakeRemote
) -> None:
    config = {"path": "cluster", "repoAliases": [URL], "allowedSources": [remote.url]}
    context = planner.make_context(make_shop(planner, remote, 11), make_api("flag"), **config)  # type: ignore[arg-type]
    base, head = (side.checkout for side in (context.current, context.proposed) if side)
    assert base
    assert head
    context = replace(context, revisions=Revisions(base, head), has_mandatory_rules=True)
    done, _ = await plan_until_done(DirectoryAgent(planner.tools), context)
    assert list_checks(done) == {"missing-object"}


@pytest.mark.parametrize(
    ("function", "renders", "is_random"),
    [
        ("and false (values .Values)", 2, False),
        ('values (dict "a" 1) | first', 7, False),
    ],
)
async def test_the_order_of_keys_is_found_with_few_more_renders(
    planner: Planner, function: str, renders: int, is_random: bool
) -> None:
    template = f'{SETTINGS}\ndata: {{a: "{{{{ .Values.a }}}}", b: "{{{{ {function} }}}}"}}'
    files = {
        **CHART,
        "charts/web/templates/values.yaml": template,
        "cluster/all.yaml": application("web", repoURL=URL, path="charts/web"),
    }
    done = await planner.commit(files, {"charts/web/values.yaml": "a: new"})
    # One side skips the guarded copy if the other has already failed with it.
    skipped = 2 * renders - count_runs(planner)["template"]
    assert skipped in ((0, 1) if is_random else (0,))
    assert ("differs on each render" in done.message) == is_random


@pytest.fixture
def debug_log() -> Iterator[list[structlog.typing.EventDict]]:
    level = tool_log.LOGGER.level
    forward_tool_log(logging.DEBUG)
    with structlog.testing.capture_logs() as events:
        yield events
    tool_log.LOGGER.setLevel(level)


async def test_the_debug_log_has_a_reason_for_each_tool_and_no_secret(
    planner: Planner, remote: FakeRemote, debug_log: list[structlog.typing.EventDict]
) -> None:
    files = dict(make_shop(planner, remote, 1))
    secret = manifest("Secret", "db", stringData={"password": CANARY})
    files["cluster/all.yaml"] = secret + str(files["cluster/all.yaml"]).replace("other0", CANARY)
    await planner.commit(files, make_api("flag"), allowedSources=[remote.url])
    reasons = {event["tool"]: event["reason"] for event in debug_log}
    assert reasons["helm template"] == (
        "a deployer of kind Application in cluster/all.yaml: a check needs it, because it shares a "
        "namespace with the change"
    )
    assert CANARY not in repr(debug_log)
