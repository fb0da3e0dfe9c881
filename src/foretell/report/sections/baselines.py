"""Describe the baseline of a plan: the commit, deployed version or live state it compares with."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import filterfalse

from foretell.model.results.baseline import Baseline, ComparedRevisions
from foretell.model.status.rollup import TargetRollup
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.quoting import quote_name
from foretell.report.changes.target_status import is_stack
from foretell.text.wording import format_count, join_with_and

_MAX_BASELINES = 4


def describe_baselines(targets: Sequence[TargetRollup], destinations: Destinations) -> str:
    """Return words to follow "compared with", such as `the deployed version 1.8.2`, or "".

    If the targets run different versions, each is listed with its deployments and destinations.
    """
    clusters = _join_baselines(filterfalse(is_stack, targets), destinations)
    stacks = _join_baselines(filter(is_stack, targets), destinations)
    if clusters and stacks and clusters != stacks:
        return f"{clusters} for Kubernetes, and with {stacks} for Terraform"
    return clusters or stacks


def _join_baselines(targets: Iterable[TargetRollup], destinations: Destinations) -> str:
    targets_by_name = _group_by_baseline(list(targets))
    if len(targets_by_name) == 1:
        return next(iter(targets_by_name))

    phrases = []
    for name, members in list(targets_by_name.items())[:_MAX_BASELINES]:
        whose = destinations.describe(members)
        if any(rollup.deployment for rollup in members):
            whose = destinations.locate_applications(members).removeprefix(" in").strip() or whose
        phrases.append(f"{name} ({whose})")

    if count := len(targets_by_name) - len(phrases):
        phrases.append(format_count(count, "other version"))
    return join_with_and(phrases)


def _group_by_baseline(targets: Sequence[TargetRollup]) -> dict[str, list[TargetRollup]]:
    """Return the targets by their baseline's name, which has the commit if a tag has several."""
    invocations = [(rollup, agent.invocation) for rollup in targets for agent in rollup.agents]

    # Two agents can read the same tag from different repositories.
    commits = defaultdict[tuple[str, str], set[str]](set)
    for _, invocation in invocations:
        compared = invocation.evidence.compared
        if compared.baseline is Baseline.DEPLOYED and compared.current_commit:
            commits[invocation.agent.name, compared.version].add(compared.current_commit)

    targets_by_name = defaultdict[str, list[TargetRollup]](list)
    for rollup, invocation in invocations:
        compared = invocation.evidence.compared
        if not compared.baseline:
            continue

        name = _name_baseline(compared)
        if compared.current_commit and len(commits[invocation.agent.name, compared.version]) > 1:
            name += f" at {quote_name(compared.current_commit)}"
        targets_by_name[name].append(rollup)
    return targets_by_name


def _name_baseline(compared: ComparedRevisions) -> str:
    if compared.baseline is Baseline.LIVE:
        return "the live state"
    if compared.baseline is Baseline.DEPLOYED:
        return f"the deployed version {quote_name(compared.version)}"
    return quote_name(compared.version) if compared.version else "the working tree"
