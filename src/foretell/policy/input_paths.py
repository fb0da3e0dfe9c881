"""Find references to parts of the policy input that never exist.

Such a reference is undefined in Rego, which OPA accepts: the rule would deny nothing, and pass.
"""

import difflib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any

from foretell.inventory.validation import suggest
from foretell.model.change import Action, ResourceChange
from foretell.model.context import AgentRef, DispatchContext, Version
from foretell.model.finding import Finding, Severity
from foretell.model.inventory import AgentSpec, Deployment, Environment, Resource
from foretell.model.plan import (
    AgentId,
    DeploymentId,
    EnvironmentId,
    InvocationId,
    PlanId,
    ResourceId,
    WorkspaceId,
)
from foretell.model.result import PLAN_KIND, UNRENDERED, Kind, KindResult
from foretell.model.side_builder import SideBuilder
from foretell.model.target import Target
from foretell.policy.input import MANIFEST_KINDS, make_policy_input
from foretell.policy.rego import Module, Reference, RefPath, Segment
from foretell.text.diff.fields import FieldAction, FieldChange

CONFTEST_HINT = "If the rule was written for Conftest, set the option `conftest` to its directory"

_TYPO_SIMILARITY = 0.75
_OBJECT_KEYS = ("apiVersion", "kind", "metadata", "spec", "data", "rules", "subjects", "webhooks")
_PLAN_KEYS = (
    "configuration",
    "output_changes",
    "planned_values",
    "prior_state",
    "resource_changes",
    "resource_drift",
    "variables",
)
_CONFTEST_KEYS = (*_OBJECT_KEYS, *_PLAN_KEYS)
"""Top-level keys of a Kubernetes object or a Terraform plan."""


@dataclass(frozen=True, slots=True)
class UndefinedPath:
    """A reference to a field that no built-in agent produces.

    Attributes:
        may_be_plugin_kind: It looks like a typo, but a plug-in could have a kind of that name, as
            in `input.manifests.changes`.
    """

    reference: Reference
    explanation: str
    may_be_plugin_kind: bool


def find_undefined_paths(module: Module) -> Iterator[UndefinedPath]:
    """Yield the references to missing fields of `input`, except those to a plug-in's kind."""
    if module.replaces_input:
        return

    references = [item for item in module.references if item.path[:1] == ("input",)]
    plugin_kinds = {item.path[:2] for item in references if _reads_plugin_kind(item.path)}
    for reference in references:
        path = reference.path
        if path in plugin_kinds or _reads_plugin_kind(path):
            continue
        if explanation := _explain_undefined(reference):
            yield UndefinedPath(reference, explanation, _fits_plugin_kind(path))


def _fits_plugin_kind(path: RefPath) -> bool:
    """Return whether a plug-in could define a path. Its kind has any name, but the usual fields."""
    example = _make_example_input()
    _, kind, *fields = path
    if kind in example:
        return False
    if fields and isinstance(fields[0], str):
        return fields[0] in example[PLAN_KIND]
    return kind not in _CONFTEST_KEYS


def _reads_plugin_kind(path: RefPath) -> bool:
    """Return whether a path is evidently meant for a plug-in, as `input.pulumi.changes` is."""
    if len(path) < 3 or isinstance(path[2], int) or not _fits_plugin_kind(path):
        return False
    example = _make_example_input()
    return not _find_similar(str(path[1]), [*example, *example[PLAN_KIND]])


def _find_similar(key: str, names: Iterable[str]) -> str:
    """Return the name that `key` seems to be a misspelling of, or ""."""
    matches = difflib.get_close_matches(key.lower(), list(names), n=1, cutoff=_TYPO_SIMILARITY)
    return matches[0] if matches else ""


def _explain_undefined(reference: Reference) -> str:
    """Explain why the reference is never defined.

    Returns "" if it may be defined. Also returns "" for `x.name` after `x := input.resource.typo`,
    because the assignment is already reported.
    """
    path = reference.path
    values: Sequence[Any] = [_make_example_input()]
    for index, segment in enumerate(path[1:], start=1):
        if {} in values:  # free-form content, which can have any key
            return ""
        children = [child for value in values for child in _select_children(value, segment)]
        if children:
            values = children
        elif index == 1:
            return _explain_missing_top_level_key(reference)
        elif index < reference.variable_path_length:
            return ""
        else:
            return _explain_missing_key(path[:index], str(segment), values)
    return ""


def _explain_missing_top_level_key(reference: Reference) -> str:
    """Explain an unknown `input.KEY`."""
    example, key = _make_example_input(), reference.path[1]
    # After `x := input.KEY`, report the assignment, and not each use of `x`.
    if reference.variable_path_length >= 2:
        return ""
    if key in _CONFTEST_KEYS:
        return f"the input has no `{key}`. {CONFTEST_HINT}"
    if not _find_similar(str(key), example) and (
        field := _find_similar(str(key), example[PLAN_KIND])
    ):
        return (
            f"the input has no `{key}`: did you mean `input.manifest.{field}`, or for Terraform "
            f"`input.plan.{field}`?"
        )

    suggestion = suggest(str(key), [*example])
    if not suggestion.endswith("?"):
        suggestion += "."
    return (
        f"the input has no `{key}` (the planned state is in `input.manifest.proposed` or "
        f"`input.plan.proposed`): {suggestion} {CONFTEST_HINT}"
    )


def _select_children(value: Any, segment: Segment) -> Sequence[Any]:
    """Return the child that a constant key selects. An index or a variable selects all children."""
    match value:
        case dict() if isinstance(segment, str):
            return [value[segment]] if segment in value else []
        case dict():
            return [*value.values()]
        case list() if not isinstance(segment, str):
            return value
        case _:
            return []


def _explain_missing_key(parent: RefPath, key: str, values: Sequence[Any]) -> str:
    """Explain that `parent` has no `key`. `values` are its values in the example input."""
    segments = [f".{segment}" if isinstance(segment, str) else "[_]" for segment in parent[1:]]
    name = f"`input{''.join(segments)}`"
    valid_keys = {field for value in values if isinstance(value, dict) for field in value}
    if parent == ("input", PLAN_KIND) and key in _PLAN_KEYS:
        return f"{name} has no `{key}`: did you mean `input.plan.proposed.{key}`?"
    if valid_keys:
        return f"{name} has no `{key}`: {suggest(key, sorted(valid_keys))}"
    if any(isinstance(value, list) for value in values):
        return f"{name} is a list and has no `{key}`: iterate over it with `some … in`"
    return f"{name} is a single value and has no `{key}`"


@cache
def _make_example_input() -> dict[str, Any]:
    """Return an input with every documented key.

    An empty map stands for free-form content, such as metadata, which can have any key.
    """
    deployment = Deployment(DeploymentId("d"), "d", "d")
    target = Target(Environment(EnvironmentId("e"), "e"), Resource(ResourceId("r"), "r", "r"))
    agent = AgentSpec(AgentId("a"), "a", "a")
    side = SideBuilder(deployment, lambda *_: True).build_side(target, agent, Version("v"))
    context = DispatchContext(
        InvocationId("i"),
        PlanId("p"),
        WorkspaceId("w"),
        AgentRef(agent.id, agent.name, agent.type),
        side,
        side,
    )
    change = ResourceChange(
        "k",
        "n",
        Action.MODIFY,
        before="{}",
        after="{}",
        file="f",
        fields=(FieldChange("p", FieldAction.MODIFY, {}, {}),),
        immutable_fields=("p",),
        hook_phases=("test",),
    )
    kinds = (*sorted(MANIFEST_KINDS), PLAN_KIND, UNRENDERED)
    findings = (Finding(Severity.NOTE, "c", "o", "f", "m"),)
    results = [
        KindResult(Kind(kind), "{}", "{}", True, resources=(change,), findings=findings)
        for kind in kinds
    ]
    return dict(make_policy_input(context, results))
