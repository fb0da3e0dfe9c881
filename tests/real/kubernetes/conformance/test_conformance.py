"""Foretell plans each scenario, and the real controllers apply it. Both must do the same.

The controllers work on several scenarios at once, while the tests plan one after another.
"""

from collections.abc import Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest

from foretell.kubernetes.flux.fields import ALLOW_LISTS
from foretell.model.finding import Severity
from foretell.model.invocation import Status
from foretell.model.results.change import Effect, ResourceChange
from foretell.model.results.result import UNRENDERED
from foretell.model.status.commit_report import CommitReport
from foretell.planning.local import plan_locally
from foretell.planning.options import LocalPlanOptions, PlanObserver
from foretell.system.settings import Settings, make_settings
from foretell.text.diff.fields import LocatedValue, find_field_changes
from foretell.text.nested import get_map
from tests.real.kubernetes.conformance import (
    argo_scenarios,
    flux_scenarios,
    generated_scenarios,
    helm_scenarios,
)
from tests.real.kubernetes.conformance.controllers import (
    ArgoController,
    Controller,
    FluxController,
    commit,
)
from tests.real.kubernetes.conformance.scenario import Json, Scenario
from tests.real.kubernetes.conformance.servers import start_servers
from tests.support.git import run_git
from tests.support.kubernetes.api_server import FindTool
from tests.support.kubernetes.generated_options import list_fields

SCENARIOS: Mapping[str, tuple[type[Controller], Scenario]] = {
    f"{prefix}-{name}": (controller, scenario)
    for prefix, controller, scenarios in (
        ("flux", FluxController, flux_scenarios.SCENARIOS),
        ("generated", FluxController, generated_scenarios.SCENARIOS),
        ("helm", FluxController, helm_scenarios.SCENARIOS),
        ("argo", ArgoController, argo_scenarios.SCENARIOS),
    )
    for name, scenario in scenarios.items()
}
CONCURRENCY = 8
BOOKKEEPING = {
    "app.kubernetes.io/managed-by",
    "argocd.argoproj.io/tracking-id",
    "kubectl.kubernetes.io/last-applied-configuration",
    "kustomize.toolkit.fluxcd.io/name",
    "kustomize.toolkit.fluxcd.io/namespace",
    "meta.helm.sh/release-name",
    "reconcile.fluxcd.io/requestedAt",
}
"""Labels and annotations that say who applied an object, and when."""


@dataclass(frozen=True, slots=True)
class Observation:
    """The objects after each commit by title, and the controllers' errors for the second one."""

    before: Mapping[str, Json]
    after: Mapping[str, Json]
    errors: list[str]

    def list_effects(self) -> dict[str, Effect]:
        titles = sorted({*self.before, *self.after})
        effects = {title: self._find_effect(title) for title in titles}
        return {title: effect for title, effect in effects.items() if effect is not Effect.NONE}

    def list_new_values(self, title: str) -> dict[str, object]:
        """Return the new value of each changed field of an object, by path."""
        before, after = (read_content(side[title]) for side in (self.before, self.after))
        fields = find_field_changes(LocatedValue(before), LocatedValue(after))
        return {field.path: field.new for field in fields}

    def _find_effect(self, title: str) -> Effect:
        before, after = self.before.get(title), self.after.get(title)
        if before is None or after is None:
            return Effect.CREATED if after else Effect.DELETED
        if before["metadata"]["uid"] != after["metadata"]["uid"]:
            return Effect.RECREATED
        return Effect.NONE if read_content(before) == read_content(after) else Effect.UPDATED


def read_content(item: Json) -> Json:
    """Return an object without the fields that only the cluster writes."""
    metadata: Json = {"finalizers": item["metadata"].get("finalizers", [])}
    for name in ("labels", "annotations"):
        entries = get_map(item, "metadata", name).items()
        metadata[name] = {key: value for key, value in entries if key not in BOOKKEEPING}
    return {**item, "metadata": metadata, "status": None, "operation": None}


@dataclass(frozen=True, slots=True)
class Run:
    """A scenario's repository, and what the controllers do with its two commits."""

    directory: Path
    base: str
    head: str
    observation: Observation


def run_scenario(controller: Controller, scenario: Scenario) -> Run:
    directory = controller.repository
    directory.mkdir()
    run_git(directory, "init", "--initial-branch=main")
    run_git(directory, "remote", "add", "origin", controller.url)
    base = commit(controller, {**scenario.files, **scenario.earlier})
    controller.bootstrap()
    if scenario.earlier:
        controller.deploy(base)
        base = commit(controller, scenario.files)
    assert controller.deploy(base) == [], "the first commit must be valid"
    controller.wait_until_synced()
    before = controller.objects.read_all()
    head = commit(controller, scenario.edits)
    errors = controller.deploy(head)
    return Run(directory, base, head, Observation(before, controller.objects.read_all(), errors))


@pytest.fixture(scope="module")
def runs(
    request: pytest.FixtureRequest,
    find_real_tool: FindTool,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Mapping[str, Future[Run]]]:
    """Start the selected scenarios, each in a namespace of its name."""
    directory = tmp_path_factory.mktemp("conformance")
    selected = [
        str(item.callspec.params["name"])
        for item in request.session.items
        if isinstance(item, pytest.Function)
        and item.path == request.path
        and "runs" in item.fixturenames
    ]
    with start_servers(find_real_tool, directory) as servers:
        pool = ThreadPoolExecutor(CONCURRENCY)
        futures = {}
        for name in selected:
            controller, scenario = SCENARIOS[name]
            futures[name] = pool.submit(run_scenario, controller(servers, name, scenario), scenario)
        yield futures
        pool.shutdown(cancel_futures=True)


@pytest.fixture(scope="module")
def settings(find_real_tool: FindTool, tmp_path_factory: pytest.TempPathFactory) -> Settings:
    return make_settings(
        helm=find_real_tool("helm4"),
        kustomize=find_real_tool("kustomize"),
        cache_dir=tmp_path_factory.mktemp("cache"),
        validate_objects=False,  # each plan would start an API server of its own
    )


def list_changes(report: CommitReport) -> list[ResourceChange]:
    """Return what the plan says is deployed. Nothing is known to deploy an assumed target."""
    return [x for item in report.targets if not item.assumptions for x in item.resources]


def list_errors(report: CommitReport) -> list[str]:
    findings = (finding for target in report.targets for finding in target.findings)
    return [
        *(target.message for target in report.targets if target.status is Status.ERRORED),
        *(finding.message for finding in findings if finding.severity is Severity.FAILS),
    ]


def test_each_implemented_field_of_a_kustomization_has_values() -> None:
    _, allow_list = ALLOW_LISTS["Kustomization"]
    covered = {*generated_scenarios.VALUES, *generated_scenarios.NEEDS_OTHER_SYSTEMS}
    assert covered == list_fields(allow_list)


@pytest.mark.parametrize("name", SCENARIOS)
async def test_the_controllers_do_what_the_plan_says(
    runs: Mapping[str, Future[Run]], settings: Settings, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    run = runs[name].result()
    monkeypatch.chdir(run.directory)
    options = LocalPlanOptions(None, run.base, run.head)
    report = await plan_locally(options, settings, PlanObserver(print))

    observed, errors = run.observation, list_errors(report)
    assert bool(errors) == bool(observed.errors), (errors, observed.errors)
    changes = [
        change
        for change in list_changes(report)
        if change.effect not in (Effect.NONE, Effect.KEPT, Effect.NOT_APPLIED)
        and not change.is_refused
    ]
    assert {change.title: change.effect for change in changes} == observed.list_effects()
    for change in changes:
        if change.effect is Effect.UPDATED and change.kind in ("ConfigMap", "Deployment"):
            new_values = {field.path: field.new for field in change.fields}
            assert new_values == observed.list_new_values(change.title), change.title
    _, scenario = SCENARIOS[name]
    if not (errors or scenario.is_partly_unknown):
        assert [target.message for target in report.targets if target.has_changes is None] == []
        assert UNRENDERED not in {item.kind for target in report.targets for item in target.results}
