"""Render new Helm releases again, as installs.

The walk renders each revision on its own, so it treats every release as an upgrade. That is wrong
for a new release whose chart tests `.Release.IsInstall`, for example to add a one-time Job. Helm
sets that in `Install.RunWithContext`, pkg/action/install.go (Helm 3.19.0).
"""

from collections.abc import Sequence
from functools import partial

from foretell.frozen import replace
from foretell.kubernetes.source_agents.cascade import Cascade
from foretell.kubernetes.source_agents.pairs import Render, SourcePair, SourcePairs
from foretell.kubernetes.source_agents.render import render_source, run_batches
from foretell.kubernetes.source_agents.side import WalkSide
from foretell.kubernetes.sources.problems import RaisedError
from foretell.kubernetes.sources.specs import DeploySpec
from foretell.system.tool_log import explain_tools


def list_installs(
    pairs: SourcePairs, cascade: Cascade, *, has_mandatory_rules: bool
) -> list[SourcePair]:
    """Return the new Helm releases that may render differently as an install."""
    installs = []
    for pair in pairs.pairs:
        render = pair.head
        if not (render and render.source.helm_release and render.source.key in cascade.installs):
            continue

        may_differ = any(chart.tells_install_from_upgrade for chart in render.charts)
        has_failed = any(isinstance(problem.cause, RaisedError) for problem in render.problems)
        # `may_differ` is a heuristic, which a rule that can block the merge must not rely on.
        if may_differ or has_failed or has_mandatory_rules:
            installs.append(pair)
    return installs


async def render_installs(
    pairs: SourcePairs, installs: Sequence[SourcePair], side: WalkSide
) -> SourcePairs:
    """Replace the head's render of each of these releases with its render as an install."""
    replacements = {}
    async for pair, install in run_batches(partial(_render_install, side), installs):
        # The walk's render shows the release's next upgrade, so policy rules get its objects too,
        # as variants. An error that only the upgrade has doesn't fail the install.
        upgrade = pair.head_or_base
        upgrade_problems = [problem for problem in upgrade.problems if not problem.is_error]
        replacements[pair.source] = replace(
            install,
            variants=(*upgrade.objects, *upgrade.second_render),
            problems=tuple(dict.fromkeys((*install.problems, *upgrade_problems))),
            values=(*install.values, *upgrade.values),
        )

    updated = [replace(pair, head=replacements.get(pair.source, pair.head)) for pair in pairs.pairs]
    return replace(pairs, pairs=updated)


async def _render_install(side: WalkSide, pair: SourcePair) -> Render:
    source = pair.source
    release = pair.source.helm_release
    assert release
    assert isinstance(source.spec, DeploySpec)

    spec = replace(source.spec, sources=(replace(release, is_install=True),))
    with explain_tools("a new release may render differently as an install"):
        render = await render_source(side, replace(source, spec=spec))
    return replace(render, source=source)
