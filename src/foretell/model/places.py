"""Name and count targets in the reader's words: clusters, applications and stacks."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from foretell.model.rollup import TargetRollup
from foretell.model.summary import format_target_name
from foretell.text.wording import format_count

MAX_NAMED_TARGETS = 2


def shorten_names(targets: Sequence[TargetRollup]) -> list[TargetRollup]:
    """Label each target with the parts of its name that not all targets have.

    An application of Flux or Argo CD doesn't need the name of its deployment either.
    """
    plain = (replace(x, deployment="") if get_subject(x)[1] else x for x in targets)
    names = [format_target_name(rollup).split(" / ") for rollup in plain]
    shared = set(names[0]).intersection(*names) if names else set()
    labels = [" / ".join(part for part in name if part not in shared) for name in names]
    counts = Counter(labels)
    return [
        replace(rollup, label=label) if counts[label] == 1 else rollup
        for rollup, label in zip(targets, labels, strict=True)
    ]


def count_targets(targets: Sequence[TargetRollup], adjective: str = "") -> str:
    """Return a phrase such as `12 clusters`, `1 stack` or `3 other applications`."""
    types = {agent.invocation.agent.type for rollup in targets for agent in rollup.agents}
    stack_types = {name for name in types if name.startswith("terra")}
    if stack_types or len(targets) == 1:
        noun = "stack" if types and stack_types == types else "target"
    else:
        noun = "cluster" if len(set(map(get_subject, targets))) == 1 else "application"
    return format_count(len(targets), f"{adjective} {noun}".strip())


def get_subject(rollup: TargetRollup) -> tuple[str, str]:
    """Return what is deployed to a target: its deployment, and for a part, its application."""
    target = rollup.target
    is_part = target.parent_id or target.cluster
    return rollup.deployment, target.resource_name.rpartition("/")[2] if is_part else ""


def describe_place(targets: Sequence[TargetRollup]) -> str:
    """Name few targets, or count many: `production / eu and us`, `12 clusters in edge`."""
    if len(targets) <= MAX_NAMED_TARGETS:
        first, *others = map(format_target_name, targets)
        prefix = "".join(first.rpartition(" / ")[:2])
        return " and ".join([first, *(name.removeprefix(prefix) for name in others)])
    environment, *others = {rollup.target.environment_name for rollup in targets}
    return count_targets(targets) + ("" if others else f" in {environment}")
