"""Decide which files block a change because no rule can see their effect (ADR 30)."""

import os
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from foretell.model.commit import ChangedFile
from foretell.model.inventory import Policy
from foretell.text.globs import matches_any


def mark_blocking_files(
    files: Iterable[ChangedFile], policies: Iterable[Policy], excluded: Sequence[str], head: Path
) -> tuple[ChangedFile, ...]:
    """Set `blocks` for the files that a mandatory rule may apply to, but that no target reads.

    Such a file has no target to evaluate a selector on, so each policy applies. Files that match
    one of the globs `excluded`, or that the checkout `head` doesn't have, never block.
    """
    exemptions = []
    for policy in policies:
        if not policy.warns_if_incomplete and any(rule.mandatory for rule in policy.rules):
            exemptions.append((*excluded, *policy.undeployed_paths))
    marked = []
    for file in files:
        may_deploy = file.may_have_objects and os.path.lexists(head / file.path)
        is_exempt = all(matches_any(file.path, globs) for globs in exemptions)
        marked.append(replace(file, blocks=may_deploy and not is_exempt))
    return tuple(marked)
