"""Prevent an edit of `discovery.stacks` or `atlantis.yaml` from destroying or renaming a stack.

A stack that only the base revision has is planned for destruction, and policy rules and credentials
select a stack by its environment. Suppose a pull request removes `prod` from `db: [dev, prod]`:

- If it lists the same state as `sandbox`, that stack keeps the name `prod`.
- If it deletes `db/prod.tfvars`, the only file specific to `prod`, the stack is destroyed.
- Otherwise, the stack is still planned in both revisions.

ADR 48 has the background.
"""

from collections.abc import Sequence
from dataclasses import replace

from foretell.discovery.terraform.variants import FoundStack
from foretell.kubernetes.sources.files import RevisionTree
from foretell.text.wording import join_names


def carry_over_stacks(
    old_stacks: Sequence[FoundStack],
    new_stacks: Sequence[FoundStack],
    base: RevisionTree,
    head: RevisionTree,
) -> tuple[list[FoundStack], list[FoundStack]]:
    """Return the stacks to plan at the base and at the head, given one directory's listed ones."""
    old_names = {stack.names for stack in old_stacks}
    new_names = {stack.names for stack in new_stacks}
    base_stacks = list(old_stacks)
    head_stacks = list(new_stacks)

    for index, old in enumerate(old_stacks):
        if old.names in new_names:
            continue

        added = (stack for stack in head_stacks if stack.names not in old_names)
        renamed = next((stack for stack in added if stack.variant.state == old.variant.state), None)
        if renamed:
            head_stacks[head_stacks.index(renamed)] = replace(renamed, names=old.names)
            continue

        # Unlisting a whole directory destroys nothing, even if files are deleted too.
        if new_stacks and _are_deleted(_list_exclusive_files(old, old_stacks), base, head):
            continue

        # The entry may have been a mistake. As a guess, the stack can't create a missing state.
        guess = replace(old, variant=replace(old.variant, is_guess=True))
        base_stacks[index] = guess
        head_stacks.append(_drop_files_if_missing(guess, head))
    return base_stacks, head_stacks


def _list_exclusive_files(stack: FoundStack, stacks: Sequence[FoundStack]) -> set[str]:
    shared = {path for other in stacks if other is not stack for path in other.variant.files}
    return set(stack.variant.files) - shared


def _are_deleted(paths: set[str], base: RevisionTree, head: RevisionTree) -> bool:
    """Return whether there are any paths, and the head deletes all of them without moving one."""
    if not paths or not paths.isdisjoint(head.files):
        return False
    added_contents = {head.read(path) for path in head.files - base.files}
    return added_contents.isdisjoint(map(base.read, paths))


def _drop_files_if_missing(stack: FoundStack, head: RevisionTree) -> FoundStack:
    """If the head lacks one of the stack's files, replace all of them with an ambiguity."""
    missing = [path for path in stack.variant.files if path not in head.files]
    if not missing:
        return stack

    text = f"It's no longer listed, and {join_names(missing)} is gone. Do you still deploy it?"
    variant = replace(stack.variant, var_files=(), backend_files=())
    return replace(stack, variant=variant.with_ambiguity(text, resolved_by=()))
