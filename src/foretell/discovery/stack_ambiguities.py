"""Explain why a Terraform stack isn't planned, and how to change that.

Planning a stack runs code with credentials. So Terraform is opt-in, and a stack with an uncertain
configuration isn't planned.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from foretell.discovery.ambiguities import Ambiguity
from foretell.discovery.overrides import (
    is_denied_credentials,
    is_enabled,
    read_agent_config,
    read_enabled,
)
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.discovery.terraform.stacks import RepositoryStackFinder
from foretell.inventory.load.schema import DiscoveryModel


def list_terraform_ambiguities(
    targets: Sequence[DiscoveredTarget], finder: RepositoryStackFinder, settings: DiscoveryModel
) -> Iterator[Ambiguity]:
    """Yield the ambiguities of a repository: first whether to plan its stacks, and then how."""
    stacks = [target for target in targets if target.tool is Tool.TERRAFORM]
    undecided = [stack for stack in stacks if read_enabled(stack, settings) is None]
    if undecided:
        yield _offer_to_enable(undecided, finder, settings)

    yield from finder.list_ambiguities()

    # The head replaces the base, so that a change which resolves an ambiguity doesn't report it.
    newest = {stack.names: stack for stack in sorted(stacks, key=lambda stack: stack.revision)}
    stacks_by_text = defaultdict(list)
    for stack in newest.values():
        if is_enabled(stack, settings):
            for text in list_stack_ambiguities(stack, settings):
                stacks_by_text[text].append(stack)

    for text, affected in stacks_by_text.items():
        yield Ambiguity(text, _list_input_paths(affected, finder))


def _offer_to_enable(
    stacks: Sequence[DiscoveredTarget], finder: RepositoryStackFinder, settings: DiscoveryModel
) -> Ambiguity:
    if settings.stacks:
        advice = "set `discovery.stacks.enabled` to true in the inventory"
    else:
        advice = "list your stacks in the inventory. `foretell init` proposes the list"

    text = "Terraform planning is off, because a plan runs code with your credentials."
    paths = _list_input_paths(stacks, finder)
    return Ambiguity(f"{text} To turn it on, {advice}.", paths)


def _list_input_paths(
    stacks: Sequence[DiscoveredTarget], finder: RepositoryStackFinder
) -> tuple[str, ...]:
    paths = {file for stack in stacks for file in stack.variant.files}
    for directory in {stack.path for stack in stacks}:
        paths |= finder.directories.list_inputs(directory)
    return tuple(sorted(paths))


def list_stack_ambiguities(target: DiscoveredTarget, settings: DiscoveryModel) -> Iterator[str]:
    """Yield the reasons not to plan a Terraform target, each with what to do about it."""
    config = read_agent_config(target, settings)
    directory = target.path or "the top directory"
    for ambiguity in target.variant.ambiguities:
        # An override that sets the uncertain key, such as `varFiles`, resolves the ambiguity.
        if config.keys().isdisjoint(ambiguity.keys):
            advice = _explain_how_to_resolve(settings)
            yield f"Foretell can't tell how to plan {directory}. {ambiguity.text} {advice}"

    if is_denied_credentials(target, settings):
        yield (
            f"{directory} would get the credentials of {target.environment}, but the target "
            "branch doesn't have this directory in that environment. Merging resolves this, so "
            "the apply job can plan it.  To see a plan before the merge, first add a glob for "
            "the directory to `discovery.stacks.paths` on the target branch."
        )


def explain_missing_state(target: DiscoveredTarget, settings: DiscoveryModel) -> str:
    """Return the message for a guessed stack, in case its plan finds no Terraform state."""
    stack = target.path or "the top directory"
    if name := target.variant.name or target.variant.workspace:
        stack += f" ({name})"
    return (
        f"Foretell auto-detected the stack {stack}, but found no state for it. If the detected "
        "workspace or backend is wrong, an apply could duplicate existing resources. "
        f"{_explain_how_to_resolve(settings)}"
    )


def _explain_how_to_resolve(settings: DiscoveryModel) -> str:
    if settings.stacks:
        return "To resolve this, correct its line in `discovery.stacks.paths`."
    return "To resolve this, list your stacks. `foretell inventory discover` prints a draft."
