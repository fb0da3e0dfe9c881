"""Explain why a Terraform stack isn't planned, and suggest the settings that would change that.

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
from foretell.discovery.suggestions import Suggestion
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
        paths = _list_input_paths(affected, finder)
        if all(_lacks_variables(stack, settings) for stack in affected):
            yield Ambiguity(text, paths)  # a generated list has no variables, so it wouldn't help
            continue

        # `discovery.stacks` turns detection off, so suggest all stacks unless it already exists.
        entries = finder.entries
        if settings.stacks:
            directories = [stack.path or "." for stack in affected]
            entries = {directory: entries[directory] for directory in directories}
        yield Ambiguity(text, paths, {"stacks": {"paths": entries}})


def _lacks_variables(stack: DiscoveredTarget, settings: DiscoveryModel) -> bool:
    config = read_agent_config(stack, settings)
    return any(
        ambiguity.needs_variables and config.keys().isdisjoint(ambiguity.keys)
        for ambiguity in stack.variant.ambiguities
    )


def _offer_to_enable(
    stacks: Sequence[DiscoveredTarget], finder: RepositoryStackFinder, settings: DiscoveryModel
) -> Ambiguity:
    if settings.stacks:
        advice = "set `discovery.stacks.enabled` to true in the inventory"
        suggestion = Suggestion(stacks={"enabled": True})
    else:
        advice = "list your stacks in the inventory. `foretell init` proposes the list"
        suggestion = Suggestion(stacks={"paths": finder.entries})

    text = "Terraform planning is off, because a plan runs code with your credentials."
    paths = _list_input_paths(stacks, finder)
    return Ambiguity(f"{text} To turn it on, {advice}.", paths, suggestion)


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
            advice = _explain_how_to_resolve(target, settings)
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
        f"{_explain_how_to_resolve(target, settings)}"
    )


def _explain_how_to_resolve(target: DiscoveredTarget, settings: DiscoveryModel) -> str:
    if settings.stacks:
        return "To resolve this, correct its line in `discovery.stacks.paths`."
    return (
        "To resolve this, add the list that `foretell inventory discover` prints to the "
        f"inventory, and check this line: `{target.list_line}`"
    )
