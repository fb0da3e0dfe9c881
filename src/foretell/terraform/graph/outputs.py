"""Hand the outputs that an upstream will have after its apply to the stacks that read them."""

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from foretell.secrets.masking import Secrets
from foretell.secrets.readable import looks_non_secret
from foretell.secrets.sensitivity import normalize_flags
from foretell.terraform.graph.expressions import is_known
from foretell.terraform.graph.order import StackLink
from foretell.terraform.graph.states import REMOTE_STATE, make_address
from foretell.terraform.plan.plan import ParsedPlan, list_resources
from foretell.terraform.plan.redaction import MaskingRules, collect_secrets
from foretell.terraform.plan.stack_result import ReadOutput
from foretell.text.exact_json import dumps
from foretell.text.nested import find_strings, get_map, get_maps
from foretell.text.wording import join_names

_MAX_NAMES: Final = 3


@dataclass(frozen=True, slots=True)
class PlannedOutputs:
    """The outputs of a stack after its apply. The default stands for a stack that isn't applied.

    `state` is a state file with the known outputs, which replaces the state at `address`.
    `changed` names those that are added, modified or removed, including the `unknown` ones.
    A reader has to mask `secrets`. If the stack has no plan, `problem` completes "NAME …".
    """

    address: str = field(default="", repr=False)
    state: str = field(default="", repr=False)
    changed: frozenset[str] = frozenset()
    unknown: frozenset[str] = frozenset()
    secrets: frozenset[str] = field(default=frozenset(), repr=False)
    problem: str = ""
    directory: str = ""


@dataclass(frozen=True, slots=True)
class UpstreamEffect:
    """What its upstreams mean for a stack.

    `reasons` say why it's affected, and `problems` why it can't be planned. `changed` has the
    upstreams whose outputs it has to be planned with, by name.
    """

    reasons: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()
    changed: Mapping[str, PlannedOutputs] = field(default_factory=dict)
    secrets: frozenset[str] = field(default=frozenset(), repr=False)


def read_planned_outputs(plan: ParsedPlan, address: str, rules: MaskingRules) -> PlannedOutputs:
    """Return the outputs of an unredacted plan. One with an unknown part is unknown as a whole."""
    unknown = frozenset(item.name for item in plan.outputs if normalize_flags(item.after_unknown))
    changed = frozenset(item.name for item in plan.outputs if not item.is_no_op)
    planned = get_map(plan.document, "planned_values", "outputs")
    outputs = {
        item.name: {
            "value": item.after,
            "type": get_map(planned, item.name).get("type") or _infer_type(item.after),
            "sensitive": bool(get_map(planned, item.name).get("sensitive")),
        }
        for item in plan.outputs
        if item.name not in unknown and item.after is not None  # a state omits null outputs
    }
    state = dumps({"version": 4, "serial": 1, "lineage": "planned", "outputs": outputs})
    # Terraform doesn't mark an output as sensitive in the stack that reads it.
    texts = list(find_strings([[item.before, item.after] for item in plan.outputs]))
    secrets = collect_secrets(plan, rules=rules).list_values()
    passed_on = frozenset(secret for secret in secrets if any(secret in text for text in texts))
    return PlannedOutputs(address, state, changed | unknown, unknown, passed_on)


def list_read_states(plan: ParsedPlan, module: str) -> list[str]:
    """Return the addresses of the states that the plan of a root module has read."""
    return [
        make_address(read.get("backend"), read.get("config"), read.get("workspace"), module)
        for read in (get_map(item, "values") for item in _list_reads(plan))
    ]


def list_read_outputs(plan: ParsedPlan) -> list[ReadOutput]:
    """Return the outputs of other states that a plan has read."""
    return [
        ReadOutput(str(read.get("name")), name, value)
        for read in _list_reads(plan)
        for name, value in get_map(read, "values", "outputs").items()
    ]


def list_saved_outputs(state: bytes) -> tuple[ReadOutput, ...]:
    """Return the outputs of other states that a state file has saved, or none if it's invalid."""
    try:
        resources = get_maps(json.loads(state), "resources")
    except (ValueError, RecursionError):
        return ()
    return tuple(
        ReadOutput(str(resource.get("name")), name, value)
        for resource in resources
        if resource.get("type") == REMOTE_STATE
        for instance in get_maps(resource, "instances")
        for name, value in get_map(instance, "attributes", "outputs", "value").items()
    )


def find_read_secrets(
    plan: ParsedPlan, names: Collection[str], previous: Sequence[ReadOutput] = ()
) -> frozenset[str]:
    """Return the values of other states' outputs `names`, which lose their sensitivity there.

    `previous` are the outputs that the last apply has read, which resources may still have. If the
    plan no longer reads one, nothing says whether it's sensitive, so it counts as a secret.
    """
    current = list_read_outputs(plan)
    still_read = {(item.source, item.name) for item in current}
    secrets = Secrets()
    for item in (*current, *previous):
        if item.name in names or (item.source, item.name) not in still_read:
            secrets.collect([item.value], True)
    if values := secrets.list_values():
        # After an upstream has rotated a secret, only the reader's state has the old one.
        for entry in plan.document.get("resource_changes") or ():
            change = get_map(entry, "change")
            secrets.collect(
                [*_find_replaced(change.get("before"), change.get("after"), values)], True
            )
    return secrets.list_values()


def _find_replaced(before: Any, after: Any, secrets: frozenset[str]) -> Iterator[str]:
    """Yield the texts of `before` in whose place `after` has a text with one of `secrets`."""
    if isinstance(before, dict) and isinstance(after, dict):
        for key in before.keys() & after.keys():
            yield from _find_replaced(before[key], after[key], secrets)
    elif isinstance(before, list) and isinstance(after, list):
        for old, new in zip(before, after, strict=False):
            yield from _find_replaced(old, new, secrets)
    elif isinstance(before, str) and isinstance(after, str):
        is_rotated = any(secret in after and secret not in before for secret in secrets)
        if is_rotated and not looks_non_secret(before):  # masking a name would blind the rules
            yield before


def _list_reads(plan: ParsedPlan) -> Iterator[Mapping[str, Any]]:
    resources = list_resources(get_map(plan.document, "prior_state", "values", "root_module"))
    return (item for item in resources if item.get("type") == REMOTE_STATE)


def assess_upstreams(upstreams: Sequence[tuple[StackLink, PlannedOutputs]]) -> UpstreamEffect:
    """Return the effect of the upstreams' planned outputs on the stack that has these links."""
    reasons, problems, changed = [], list[str](), {}
    for link, outputs in upstreams:
        problems += _list_problems(link, outputs)
        if names := _select(link, outputs.changed):
            reasons.append(f"{_describe(link, names)}, which will change")
            changed[link.upstream] = outputs
    secrets = frozenset(secret for _, outputs in upstreams for secret in outputs.secrets)
    return UpstreamEffect(tuple(reasons), tuple(problems), changed, secrets)


def _list_problems(link: StackLink, outputs: PlannedOutputs) -> Iterator[str]:
    if outputs.problem and link.outputs != frozenset():
        verb = "depends on" if link.is_certain else "may depend on"
        yield f"{verb} {link.upstream}, which {outputs.problem}"
    elif names := _select(link, outputs.unknown):
        yield f"{_describe(link, names)}, known only after that stack is applied"
    elif (names := _select(link, outputs.changed)) and not is_known(outputs.address):
        yield f"{_describe(link, names)}, which will change. Foretell doesn't know its backend"


def _select(link: StackLink, names: frozenset[str]) -> list[str]:
    return sorted(names if link.outputs is None else names & link.outputs)


def _describe(link: StackLink, names: Sequence[str]) -> str:
    verb = "reads" if link.is_certain and link.outputs is not None else "may read"
    noun = "output" if len(names) == 1 else "outputs"
    quoted = join_names([f"`{name}`" for name in names], _MAX_NAMES)
    return f"{verb} the {noun} {quoted} of {link.upstream}"


def _infer_type(value: Any) -> Any:
    """Return a value's type in cty's JSON. Plans before Terraform 1.2 don't have it."""
    match value:
        case dict():
            return ["object", {key: _infer_type(item) for key, item in value.items()}]
        case list():
            return ["tuple", [_infer_type(item) for item in value]]
        case bool():
            return "bool"
        case str() | None:
            return "string"
        case _:
            return "number"
