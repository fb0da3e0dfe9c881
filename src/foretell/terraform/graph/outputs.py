"""Pass the planned outputs of a stack to the stacks that read them.

An *upstream* is a stack whose outputs another stack reads. Its real state has the old outputs until
it's applied, so a reader that is planned against that state would miss the change:

1. `read_planned_outputs` builds a state file with the new outputs from the upstream's plan.
2. `assess_upstreams` decides whether a reader is affected, and can be planned with that file.

Outputs lose their `sensitive` mark in the stack that reads them. The last part of this module
lists the outputs that a stack has read, and finds the secrets among them for masking.
"""

import json
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

from msgspec import field

from foretell.frozen import Frozen, NoRepr, replace
from foretell.secrets.masking import Secrets
from foretell.secrets.readable import looks_non_secret
from foretell.secrets.rotation import find_rotated_secrets
from foretell.secrets.sensitivity import normalize_flags
from foretell.terraform.graph.expressions import is_known, may_be_equal
from foretell.terraform.graph.interface import StackInterface
from foretell.terraform.graph.order import StackLink
from foretell.terraform.graph.states import make_address
from foretell.terraform.plan.origins import NO_ORIGINS, SecretOrigins
from foretell.terraform.plan.pending import PendingChanges
from foretell.terraform.plan.plan import REMOTE_STATE, ParsedPlan
from foretell.terraform.plan.redaction import MaskingRules, collect_secrets
from foretell.terraform.plan.stack_result import ReadOutput
from foretell.terraform.plan.unmarked import find_possible_credentials, list_remote_states
from foretell.text.exact_json import dumps
from foretell.text.nested import find_strings, get_map, get_maps
from foretell.text.wording import join_names

_MAX_NAMES_IN_MESSAGE: Final = 3


class PlannedOutputs(Frozen):
    """The outputs of a stack after its apply. `PlannedOutputs()` means that none of them change.

    Attributes:
        address: The address of the real state (see `states.py`).
        state: The text of a state file with the known outputs, to be read in place of `address`.
        changed: The outputs that are added, modified or removed, including the `unknown` ones.
        unknown: The outputs that are known only after the apply.
        secrets: The secret values in the outputs, which a reader has to mask.
        problem: Why the stack has no plan, such as "failed to plan", or "" if there is no problem.
            It's shown as "depends on NAME, which PROBLEM".
        directory: The stack's directory, by which Terragrunt units refer to it.
        base_state: Like `state`, with only the changes that the base has pending. "" if none is.
    """

    address: NoRepr[str] = ""
    state: NoRepr[str] = ""
    changed: frozenset[str] = frozenset()
    unknown: frozenset[str] = frozenset()
    secrets: NoRepr[frozenset[str]] = frozenset()
    problem: str = ""
    directory: str = ""
    base_state: NoRepr[str] = ""


class UpstreamEffect(Frozen):
    """The effect of all of a stack's upstreams on it.

    Attributes:
        reasons: Messages on why the stack is affected.
        problems: Messages on why it can't be planned.
        changed: The planned outputs that it has to be planned with, by the upstream's name.
        secrets: The values to mask in its plan.
        origins: The secret origins that it gets from them, also from those that aren't planned.
    """

    reasons: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()
    changed: Mapping[str, PlannedOutputs] = field(default_factory=dict)
    secrets: NoRepr[frozenset[str]] = frozenset()
    origins: SecretOrigins = NO_ORIGINS


def read_planned_outputs(
    plan: ParsedPlan, address: str, rules: MaskingRules, pending: PendingChanges | None
) -> PlannedOutputs:
    """Return the outputs of an unredacted plan. One with an unknown part is unknown as a whole."""
    outputs = plan.outputs
    unknown = frozenset(output.name for output in outputs if normalize_flags(output.after_unknown))
    changed = frozenset(output.name for output in outputs if not output.is_no_op)
    return PlannedOutputs(
        address=address,
        state=_format_state(plan, unknown),
        changed=changed | unknown,
        unknown=unknown,
        secrets=_find_secrets_in_outputs(plan, rules),
        base_state=_format_base_state(plan, unknown, pending) if pending else "",
    )


def _format_base_state(plan: ParsedPlan, unknown: Collection[str], pending: PendingChanges) -> str:
    """Return the state that the base's readers would get, once the base is applied."""
    names = {output.name for output in plan.outputs if pending.covers(output)}.difference(unknown)
    if not names:
        return ""

    outputs = (one if one.name in names else replace(one, after=one.before) for one in plan.outputs)
    # The plan has only the types of the new values.
    types = get_map(plan.document, "planned_values", "outputs")
    same = {
        one.name: types.get(one.name) for one in plan.outputs if one.name in names or one.is_no_op
    }
    base = replace(plan, outputs=tuple(outputs), document={"planned_values": {"outputs": same}})
    return _format_state(base, unknown=())


def _format_state(plan: ParsedPlan, unknown: Collection[str]) -> str:
    planned_values = get_map(plan.document, "planned_values", "outputs")
    outputs = {}
    for output in plan.outputs:
        if output.name in unknown or output.after is None:  # a state omits null outputs
            continue
        planned = get_map(planned_values, output.name)
        outputs[output.name] = {
            "value": output.after,
            "type": planned.get("type") or _infer_type(output.after),
            "sensitive": bool(planned.get("sensitive")),
        }

    # Keep `outputs` last: `terragrunt/copy.py` cuts it out of this text.
    return dumps({"version": 4, "serial": 1, "lineage": "planned", "outputs": outputs})


def _infer_type(value: Any) -> Any:
    """Return a value's type as state files write it. Plans before Terraform 1.2 lack it."""
    match value:
        case dict():
            return ["object", {key: _infer_type(child) for key, child in value.items()}]
        case list():
            return ["tuple", [_infer_type(child) for child in value]]
        case bool():
            return "bool"
        case str() | None:
            return "string"
        case _:
            return "number"


def _find_secrets_in_outputs(plan: ParsedPlan, rules: MaskingRules) -> frozenset[str]:
    """Return the secrets of a plan that occur in the old or new value of an output."""
    values = [(output.before, output.after) for output in plan.outputs]
    texts = list(find_strings(values))
    secrets = collect_secrets(plan, rules=rules).list_values()
    return frozenset(secret for secret in secrets if any(secret in text for text in texts))


def assess_upstreams(upstreams: Sequence[tuple[StackLink, PlannedOutputs]]) -> UpstreamEffect:
    """Return the effect of the upstreams' planned outputs on the stack that has these links."""
    reasons = []
    problems = []
    changed = {}
    for link, outputs in upstreams:
        if problem := _find_problem(link, outputs):
            problems.append(problem)
        if names := _select_read(link, outputs.changed):
            reasons.append(f"{_describe_read(link, names)}, which will change")
            changed[link.upstream] = outputs

    secrets = frozenset(secret for _, outputs in upstreams for secret in outputs.secrets)
    return UpstreamEffect(tuple(reasons), tuple(problems), changed, secrets)


def _find_problem(link: StackLink, outputs: PlannedOutputs) -> str | None:
    """Return why an upstream keeps its reader from being planned, if it does."""
    may_read_outputs = link.outputs is None or bool(link.outputs)
    if outputs.problem and may_read_outputs:
        verb = "depends on" if link.is_certain else "may depend on"
        return f"this stack {verb} {link.upstream}, which {outputs.problem}"

    if unknown := _select_read(link, outputs.unknown):
        return f"this stack {_describe_read(link, unknown)}, known only after that stack is applied"

    # Without the address, the reader can't be redirected to the planned state.
    changed = _select_read(link, outputs.changed)
    if changed and not is_known(outputs.address):
        read = _describe_read(link, changed)
        return (
            f"this stack {read}, which will change. Foretell can't pass on the new values, "
            "because it can't determine where that stack stores its state"
        )
    return None


def _select_read(link: StackLink, names: frozenset[str]) -> list[str]:
    """Return those of the outputs `names` that the link may read."""
    return sorted(names if link.outputs is None else names & link.outputs)


def _describe_read(link: StackLink, names: Sequence[str]) -> str:
    verb = "reads" if link.is_certain and link.outputs is not None else "may read"
    noun = "output" if len(names) == 1 else "outputs"
    quoted = join_names([f"`{name}`" for name in names], _MAX_NAMES_IN_MESSAGE)
    return f"{verb} the {noun} {quoted} of {link.upstream}"


def list_read_states(plan: ParsedPlan, module: str) -> list[str]:
    """Return the addresses of the states that the plan of the root module `module` has read."""
    return [_locate(data_source, module) for data_source in list_remote_states(plan.document)]


def _locate(data_source: Mapping[str, Any], module: str) -> str:
    values = get_map(data_source, "values")
    return make_address(
        values.get("backend"), values.get("config"), values.get("workspace"), module
    )


def list_read_outputs(plan: ParsedPlan) -> list[ReadOutput]:
    """Return the outputs of other states that a plan has read."""
    return [
        ReadOutput(str(data_source.get("name")), name, value)
        for data_source in list_remote_states(plan.document)
        for name, value in get_map(data_source, "values", "outputs").items()
    ]


def list_saved_outputs(state: bytes) -> tuple[ReadOutput, ...]:
    """Return the outputs of other states that a state file has saved, or none if it's invalid."""
    try:
        resources = get_maps(json.loads(state), "resources")
    except ValueError, RecursionError:
        return ()

    outputs = []
    for resource in resources:
        if resource.get("type") != REMOTE_STATE:
            continue
        for instance in get_maps(resource, "instances"):
            for name, value in get_map(instance, "attributes", "outputs", "value").items():
                outputs.append(ReadOutput(str(resource.get("name")), name, value))
    return tuple(outputs)


class DeclaredOutputs(Frozen):
    """The interfaces of the upstreams of the root module `module`."""

    module: str = ""
    upstreams: tuple[StackInterface, ...] = ()

    def is_sensitive(self, name: str) -> bool:
        return any(name in upstream.sensitive for upstream in self.upstreams)

    def list_public(self, plan: ParsedPlan) -> list[ReadOutput]:
        """Return the outputs that a plan has read, and that their own stack declares public."""
        public = []
        for data_source in list_remote_states(plan.document):
            address = _locate(data_source, self.module)
            owners = [one for one in self.upstreams if may_be_equal(one.address, address)]
            for name, value in get_map(data_source, "values", "outputs").items():
                if any(name in owner.public for owner in owners) and not self.is_sensitive(name):
                    public.append(ReadOutput(str(data_source.get("name")), name, value))
        return public


def add_read_outputs(
    rules: MaskingRules, plan: ParsedPlan, declared: DeclaredOutputs, previous: Sequence[ReadOutput]
) -> MaskingRules:
    """Return the rules with the secret and the public values that a stack read from other states.

    Args:
        previous: The outputs that the last apply has read, which resources may still contain. If
            the plan no longer reads one, its sensitivity is unknown, so it counts as a secret.
    """
    current = list_read_outputs(plan)
    still_read = {(output.source, output.name) for output in current}
    secrets = Secrets(rules.names)
    for output in (*current, *previous):
        if declared.is_sensitive(output.name) or (output.source, output.name) not in still_read:
            secrets.collect([output.value], True)

    # After an upstream has rotated a secret, the old value is only in the reader's resources.
    changes = [(change.before, change.after) for change in plan.changes]
    rotated = find_rotated_secrets(changes, secrets.list_values())
    # An old value such as a plain name stays visible, because rules need to match it.
    secrets.collect([text for text in rotated if not looks_non_secret(text)], True)

    public = declared.list_public(plan)
    public_names = {(output.source, output.name) for output in public}
    public_values = frozenset(find_strings([output.value for output in public]))
    # Masking finds the credentials among the current outputs itself, but the plan lacks these.
    undeclared = [one.value for one in previous if (one.source, one.name) not in public_names]
    old_credentials = find_possible_credentials(undeclared, public_values)
    return replace(
        rules,
        secrets=rules.secrets | secrets.list_values() | old_credentials,
        public_values=rules.public_values | public_values,
    )
