"""Read the results of a run's policies, run tasks and cost estimate.

HCP Terraform has an endpoint and a format for each kind of check. They all become an `Evaluation`,
whose text is a note in the report, for example:

    organization policies soft_failed (1 soft failed: require-tags)

These notes don't decide whether the target fails: the run's status does. So a check that can't be
fetched is reported as "unreadable" instead of raising an error.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from foretell.errors import AgentError, InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.terraform.cloud.client import CloudClient
from foretell.terraform.cloud.json_api import ApiDocument, ApiFields, ApiResource, parse_document
from foretell.terraform.cloud.run import Run
from foretell.text.wording import join_names

_MAX_POLICY_NAMES: Final = 10

_UNREADABLE: Final = "unreadable"
_PASSED_STATUSES: Final = frozenset({"passed", "overridden"})
_UNFINISHED_STATUSES: Final = frozenset({"pending", "queued", "running", "unreachable", "canceled"})


class Evaluation(Frozen):
    """The result of a policy check, run task or cost estimate. `detail` describes any failures."""

    name: str
    status: str
    detail: str = ""
    id: str = ""
    """Set only for an OPA policy evaluation, whose policy names need another request."""

    @property
    def failed(self) -> bool:
        """Whether the check failed. An unknown or unreadable status counts as a failure."""
        return self.status not in _PASSED_STATUSES and self.status not in _UNFINISHED_STATUSES

    def __str__(self) -> str:
        detail = f" ({self.detail})" if self.detail else ""
        return f"{self.name} {self.status}{detail}"


_Parser = Callable[[ApiResource, ApiDocument], Iterator[Evaluation]]
"""Reads one resource of a response. The document provides its included resources."""


async def read_evaluations(client: CloudClient, run: Run) -> tuple[Evaluation, ...]:
    """Return the run's finished policy checks, run tasks and cost estimate, in the API's order."""
    evaluations: list[Evaluation] = []
    if run.has_policy_checks:
        evaluations += await _fetch_evaluations(
            client, f"runs/{run.id}/policy-checks", _read_policy_checks, "policy check"
        )

    if run.has_task_stages:
        path = f"runs/{run.id}/task-stages?include=task_results,policy_evaluations"
        evaluations += await _fetch_evaluations(client, path, _read_task_stage, "task stage")

    if run.has_policy_evaluations:
        path = f"runs/{run.id}/tf-policy-evaluations"
        evaluations += await _fetch_evaluations(
            client, path, _read_policy_evaluation, "policy evaluation"
        )

    if run.cost_estimate_id:
        evaluations += await _fetch_evaluations(
            client, f"cost-estimates/{run.cost_estimate_id}", _read_cost_estimate, "cost estimate"
        )

    finished = [
        evaluation for evaluation in evaluations if evaluation.status not in _UNFINISHED_STATUSES
    ]
    return tuple([await _add_policy_names(client, evaluation) for evaluation in finished])


async def _add_policy_names(client: CloudClient, evaluation: Evaluation) -> Evaluation:
    """Add the names of the failed policies, if the token may read them."""
    if not evaluation.failed or not evaluation.id:
        return evaluation

    path = f"policy-evaluations/{evaluation.id}/policy-set-outcomes"
    # If the request fails, its "unreadable" evaluation has no name, so the next line drops it.
    outcomes = await _fetch_evaluations(client, path, _read_failed_policies, name="")
    names = [outcome.name for outcome in outcomes if outcome.name]
    return replace(
        evaluation, detail=_join_details(evaluation.detail, join_names(names, _MAX_POLICY_NAMES))
    )


async def _fetch_evaluations(
    client: CloudClient, path: str, parse: _Parser, name: str
) -> list[Evaluation]:
    """Fetch `path` and parse its resources with `parse`. On error, report `name` as unreadable."""
    try:
        response = await client.request("GET", path)
        if response.status != 200:
            return [Evaluation(name, _UNREADABLE, f"status {response.status}")]
        document = parse_document(response.json())
    except AgentError, InvalidRequest:
        return [Evaluation(name, _UNREADABLE)]
    return [evaluation for resource in document.data for evaluation in parse(resource, document)]


def _read_failed_policies(policy_set: ApiResource, _: ApiDocument) -> Iterator[Evaluation]:
    """Yield the policies of a policy set that didn't pass."""
    for outcome in policy_set.attributes.list_objects("outcomes"):
        if _get_status(outcome) not in _PASSED_STATUSES:
            yield Evaluation(outcome.get_string("policy_name"), _get_status(outcome))


def _read_policy_checks(check: ApiResource, _: ApiDocument) -> Iterator[Evaluation]:
    """Read a Sentinel check: counts and the names of failed policies."""
    result = check.attributes.get_object("result")
    counts = _format_counts(result, ("hard-failed", "soft-failed", "advisory-failed"))
    failed_policies = list(_find_failed_policies(result.get("sentinel")))
    names = join_names(failed_policies, _MAX_POLICY_NAMES)
    scope = check.attributes.get_string("scope") or "policy"
    yield Evaluation(
        f"{scope} policies", _get_status(check.attributes), _join_details(counts, names)
    )


def _find_failed_policies(sentinel: Any) -> Iterator[str]:
    """Yield the names of failed policies at any depth: the structure isn't documented."""
    match sentinel:
        case {"policy": str() as name, "result": False}:
            yield name
        case {"policy": {"name": name}, "result": False}:
            yield str(name)
        case Mapping():
            for part in sentinel.values():
                yield from _find_failed_policies(part)
        case list():
            for part in sentinel:
                yield from _find_failed_policies(part)
        case _:
            pass


def _read_cost_estimate(estimate: ApiResource, _: ApiDocument) -> Iterator[Evaluation]:
    """Read how much the plan changes the estimated monthly cost."""
    change = estimate.attributes.get_string("delta-monthly-cost")
    sign = "" if change.startswith("-") else "+"
    difference = f"{sign}{change} USD a month" if change else ""
    yield Evaluation("cost estimate", _get_status(estimate.attributes), difference)


def _read_task_stage(stage: ApiResource, document: ApiDocument) -> Iterator[Evaluation]:
    """Read the run tasks and OPA policies of a stage, or the stage itself if it has none."""
    name = (stage.attributes.get_string("stage") or "task stage").replace("_", " ")
    identifiers = (*stage.list_related("task-results"), *stage.list_related("policy-evaluations"))
    results = [document.included[result] for result in identifiers if result in document.included]

    for result in results:
        if result.type == "policy-evaluations":
            yield from _read_policy_evaluation(result, document)
        else:
            yield _read_task(result.attributes, name)
    if not results:
        yield Evaluation(f"{name} stage", _get_status(stage.attributes))


def _read_task(result: ApiFields, stage: str) -> Evaluation:
    enforcement_level = result.get_string("workspace-task-enforcement-level")
    message = result.get_string("message")
    name = f"{stage} task {result.get_string('task-name')}".strip()
    return Evaluation(name, _get_status(result), _join_details(enforcement_level, message))


def _read_policy_evaluation(evaluation: ApiResource, _: ApiDocument) -> Iterator[Evaluation]:
    """Read an OPA evaluation of a task stage, or an entry of `tf-policy-evaluations`."""
    attributes = evaluation.attributes
    counts = attributes.get_object("result-count")
    failures = _format_counts(counts, ("mandatory-failed", "advisory-failed", "errored"))
    kind = attributes.get_string("policy-kind") or attributes.get_string("stage-type")
    evaluation_id = evaluation.id if evaluation.type == "policy-evaluations" else ""
    yield Evaluation(f"{kind} policies".strip(), _get_status(attributes), failures, evaluation_id)


def _get_status(attributes: ApiFields) -> str:
    return attributes.get_string("status") or _UNREADABLE


def _format_counts(counts: ApiFields, names: tuple[str, ...]) -> str:
    """Format the counts in `names` that aren't zero, as in "1 hard failed, 2 soft failed"."""
    return ", ".join(
        f"{counts.get_string(name)} {name.replace('-', ' ')}" for name in names if counts.get(name)
    )


def _join_details(*parts: str) -> str:
    return ": ".join(part for part in parts if part)
