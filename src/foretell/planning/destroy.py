"""Match the inventory's `destroy` with the Terraform stacks that a change removes.

A *request* is an entry that the change adds. An entry that the base has too was left behind by an
earlier change:

                   The change removes the stack    It adds the stack    The stack stays
    request        destroyed                       error                error
    left behind    not destroyed                   error                no effect

A stack under an old entry couldn't be requested later, which is why these are errors. So is a
request that matches no stack.
"""

from collections.abc import Iterable, Iterator, Sequence, Set
from contextlib import suppress

from foretell.discovery.target import Tool
from foretell.engine.planned import PlanInputs
from foretell.engine.targets.revisions import InventoryRevision, RevisionTarget, TargetKey
from foretell.engine.targets.template_inputs import ANY_VERSION
from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.inventory.load import LoadedInventory
from foretell.inventory.selectors import make_matcher
from foretell.inventory.template import render_in_process
from foretell.model.inputs.destroy import DestroyEntry, StackLocation
from foretell.model.inputs.inventory import Deployment, Inventory
from foretell.model.plan import PlanRequest
from foretell.model.status.commit_report import EntryProblem
from foretell.text.nested import get_map
from foretell.text.paths import join
from foretell.text.wording import join_names


class MatchedRequests(Frozen):
    """The inputs of a change with their stacks `to_destroy`, and the wrong entries."""

    all_inputs: Sequence[PlanInputs]
    problems: tuple[EntryProblem, ...] = ()


def match_destroy_requests(
    all_inputs: Sequence[PlanInputs], base: LoadedInventory, head: LoadedInventory
) -> MatchedRequests:
    """Mark the stacks to destroy. This renders templates: pass an untrusted head in the sandbox."""
    if not head.destroy:
        return MatchedRequests(all_inputs)

    requests = [entry for entry in head.destroy if entry not in base.destroy]
    in_base: set[StackLocation] = set()
    in_head: set[StackLocation] = set()
    removed: set[StackLocation] = set()

    def mark(inputs: PlanInputs) -> PlanInputs:
        old_targets = _select_targets(inputs.find_base_deployment(), inputs.base)
        new_targets = _select_targets(inputs.deployment, inputs.inventory)
        for target in new_targets.values():
            in_head.update(_locate_stacks(target))

        to_destroy = set()
        for key, target in old_targets.items():
            stacks = _locate_stacks(target)
            in_base.update(stacks)
            if stacks and key not in new_targets:
                removed.update(stacks)
                if all(any(entry.matches(stack) for entry in requests) for stack in stacks):
                    to_destroy.add(key)

        base_configs = tuple(map(mark, inputs.base_configs))
        return replace(inputs, to_destroy=frozenset(to_destroy), base_configs=base_configs)

    marked = list(map(mark, all_inputs))
    left_behind = [entry for entry in head.destroy if entry in base.destroy]
    messages = (
        *_describe_wrong_requests(requests, in_base, removed=removed, remaining=in_head - removed),
        *_describe_returning(left_behind, added=in_head - in_base),
    )
    problems = tuple(EntryProblem(message, fails=True, key="destroy") for message in messages)
    return MatchedRequests(marked, problems)


def _select_targets(
    deployment: Deployment | None, inventory: Inventory | None
) -> dict[TargetKey, RevisionTarget]:
    """Return a deployment's targets. With an invalid selector, its plan fails and has none."""
    if deployment and inventory:
        revision = InventoryRevision(deployment, inventory, None, make_matcher())
        with suppress(InvalidRequest):
            return revision.select_targets(PlanRequest(""))
    return {}


def _locate_stacks(target: RevisionTarget) -> list[StackLocation]:
    """Return a stack for each of a target's agents of the type `terraform`."""
    environment = target.target.environment.name
    resource = target.target.resource.name

    stacks = []
    with suppress(InvalidRequest):  # its plan reports the error
        for agent in target.select_agents():
            if agent.type == Tool.TERRAFORM:
                side = target.side_builder.build_side(target.target, agent, ANY_VERSION)
                template = get_map(side.agent_config, "repository").get("path", ".")
                path = render_in_process(template, side.build_template_variables())
                stacks.append(StackLocation(join(str(path)), environment, resource))
    return stacks


def _describe_wrong_requests(
    requests: Sequence[DestroyEntry],
    in_base: Set[StackLocation],
    *,
    removed: Set[StackLocation],
    remaining: Set[StackLocation],
) -> Iterator[str]:
    def suggest(stacks: Iterable[StackLocation]) -> str:
        entries = (DestroyEntry.for_stack(stack, removed | remaining) for stack in stacks)
        return join_names(sorted(f"`{entry}`" for entry in entries))

    unrequested = [stack for stack in removed if not any(one.matches(stack) for one in requests)]
    for request in requests:
        matches_remaining = any(map(request.matches, remaining))
        if matched := list(filter(request.matches, removed)):
            if matches_remaining:
                yield f"`{request}` also matches a stack that stays. Use {suggest(matched)} instead"
            continue

        if unrequested:
            fix = f"Correct the entry: the change removes {suggest(unrequested)}"
        elif matches_remaining:
            fix = "Remove the entry, or else both the stack's own files and its place in the list"
        elif any(map(request.matches, in_base)):
            fix = "This one is moved. Remove the entry, or add the new directory in another change"
        else:
            fix = (
                "Correct or remove the entry. If the removal is already merged, revert it, and "
                "remove the stack again together with this entry"
            )
        yield f"`{request}` matches no stack that this change removes. {fix}"


def _describe_returning(
    left_behind: Sequence[DestroyEntry], *, added: Set[StackLocation]
) -> Iterator[str]:
    for entry in left_behind:
        if any(map(entry.matches, added)):
            yield f"`{entry}` matches a stack that this change adds. Remove the entry"
