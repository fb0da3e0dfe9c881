"""Find references to parts of the policy input that never exist.

Such a reference is undefined in Rego, which isn't an error: the rule denies nothing, and passes.
"""

from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any

from foretell.domain.context import AgentRef, DispatchContext, SideBuilder, Version
from foretell.domain.inventory import AgentSpec, Deployment, Environment, Resource
from foretell.domain.plan import (
    AgentId,
    DeploymentId,
    EnvironmentId,
    InvocationId,
    PlanId,
    ResourceId,
    WorkspaceId,
)
from foretell.domain.result import Action, Kind, KindResult, ResourceChange
from foretell.domain.target import Target
from foretell.formats.policy_input import MANIFEST_KINDS, make_policy_input
from foretell.formats.tfplan.result import PLAN_KIND
from foretell.inventory.validation import suggest
from foretell.policy.rego import Module, Path, Reference, Step


def find_undefined_paths(module: Module) -> Iterator[tuple[Reference, str]]:
    """Yield each reference that no policy input has, with the reason."""
    if module.replaces_input:
        return
    for reference in module.references:
        if reference.path[:1] == ("input",) and (reason := _explain_undefined(reference)):
            yield reference, reason


def _explain_undefined(reference: Reference) -> str:
    """Explain why the reference is never defined.

    Returns "" if it may be defined, or if the invalid part is in the definition of its variable.
    """
    _, *steps = reference.path
    example = _make_example_input()
    if steps and isinstance(steps[0], str) and steps[0] not in example:
        if reference.replaced > 2 or _may_be_result_path(steps[1:]):
            return ""
        return (
            f"the input has no `{steps[0]}` (the planned state is in `input.manifest.proposed` or "
            f"`input.plan.proposed`): {suggest(steps[0], [*example])}"
        )
    values: Sequence[Any] = [example]
    for position, step in enumerate(steps):
        if {} in values:
            return ""
        children = [value for parent in values for value in _select_children(parent, step)]
        if not children:
            is_new = position + 1 >= reference.replaced
            return (
                _explain_missing_key(reference.path[: position + 1], str(step), values)
                if is_new
                else ""
            )
        values = children
    return ""


def _may_be_result_path(steps: Sequence[Step]) -> bool:
    """Return whether `steps` may exist below `input.KIND`. A plug-in's kind can have any name."""
    return not steps or steps[0] is None or steps[0] in _make_example_input()[PLAN_KIND]


def _select_children(value: Any, step: Step) -> Sequence[Any]:
    """Return the members of `value` that a key selects, or all for an index or a variable."""
    match value:
        case dict() if isinstance(step, str):
            return [value[step]] if step in value else []
        case dict():
            return [*value.values()]
        case list() if not isinstance(step, str):
            return value
        case _:
            return []


def _explain_missing_key(parent: Path, key: str, values: Sequence[Any]) -> str:
    steps = [f".{step}" if isinstance(step, str) else "[_]" for step in parent[1:]]
    name = f"`input{''.join(steps)}`"
    keys = {name for value in values if isinstance(value, dict) for name in value}
    if keys:
        return f"{name} has no `{key}`: {suggest(key, sorted(keys))}"
    if any(isinstance(value, list) for value in values):
        return f"{name} is a list and has no `{key}`: iterate over it with `some … in`"
    return f"{name} is a single value and has no `{key}`"


@cache
def _make_example_input() -> dict[str, Any]:
    """Return an input with every documented key.

    An empty map stands for content that agents, inventories and requests choose.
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
    change = ResourceChange("k", "n", Action.MODIFY, before="{}", after="{}", file="f")
    kinds = (*sorted(MANIFEST_KINDS), PLAN_KIND)
    results = [KindResult(Kind(kind), "{}", "{}", True, resources=(change,)) for kind in kinds]
    return dict(make_policy_input(context, results))
