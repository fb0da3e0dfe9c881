"""Render the sources that a pass has selected, with as few runs of helm and kustomize as possible.

A source (one app's files or charts) that the change doesn't affect is rendered once for both
revisions. Options that only a diff needs are turned off for it: see
docs/adr/0055-skip-unused-renders.md.
"""

from dataclasses import replace
from typing import NamedTuple

from foretell.kubernetes.gitops.pairs import DeployerKey, ObjectSource, Render
from foretell.kubernetes.gitops.render import render_source
from foretell.kubernetes.gitops.walk.selection import RenderReason, SourceEntry, SourceSelection
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.sources.objects import DeployerChain
from foretell.model.context import DispatchContext
from foretell.system.tool_log import explain_tools, report_activity


class _RenderKey(NamedTuple):
    """Rendered objects record their deployers and file, so a shared render must agree on those."""

    fingerprint: str
    deployers: DeployerChain
    deployer_file: str


class EntryRenderer:
    """Renders the selected entries of one pass. With `renders_all`, revisions share no render."""

    def __init__(
        self, selection: SourceSelection, context: DispatchContext, *, renders_all: bool
    ) -> None:
        self._selection = selection
        self._has_mandatory_rules = context.has_mandatory_rules
        self._renders_all = renders_all
        self._shared_renders: dict[_RenderKey, Render] = {}
        self._inputs_by_deployers: dict[DeployerChain, Inputs] = {}
        self._origin_choices: dict[DeployerKey, bool] = {}

    async def render(self, entry: SourceEntry) -> Render:
        """Render an entry, and log its name and its reason with each tool that runs."""
        deployers = entry.source.deployers
        self._inputs_by_deployers[deployers] = entry.inputs
        parent_inputs = self._inputs_by_deployers.get(deployers[:-1], Inputs())
        name = _name_for_log(entry, parent_inputs)

        reason = self._selection.reasons[entry.fingerprint]
        with explain_tools(f"{name}: {reason}"), report_activity(name):
            return await self._render_or_reuse(entry, reason)

    async def _render_or_reuse(self, entry: SourceEntry, reason: RenderReason) -> Render:
        source = entry.source
        context = replace(entry.side.context, tracks_origins=self._tracks_origins(source, reason))
        if self._renders_all or reason is RenderReason.AFFECTED:
            return await render_source(context, source)

        deployer_file = source.deployer.file if source.deployer else ""
        key = _RenderKey(entry.fingerprint, source.deployers, deployer_file)
        if key not in self._shared_renders:
            # Finding random values takes a second render, which only diffs and policy rules use.
            if reason.is_for_checks and not self._has_mandatory_rules:
                context = replace(context, finds_random_values=False)
            self._shared_renders[key] = await render_source(context, source)
        return replace(self._shared_renders[key], source=source)

    def _tracks_origins(self, source: ObjectSource, reason: RenderReason) -> bool:
        """Decide whether kustomize records the file of each object, which slows down its build.

        A report names only the files of changed objects. The first decision for a deployer holds
        for both revisions, so that kustomize's origin annotation can't make them differ.
        """
        may_change = reason in (RenderReason.AFFECTED, RenderReason.UNPAIRED)
        is_wanted = may_change and self._selection.sides[-1].context.tracks_origins
        return self._origin_choices.setdefault(source.key, is_wanted)


def _name_for_log(entry: SourceEntry, parent_inputs: Inputs) -> str:
    """Return a name such as `HelmRelease/web in apps/web.yaml`."""
    deployer = entry.source.deployer
    if deployer is None:
        return "the target's own source"

    # A rendered name may contain a secret. It's safe to log if a file's path contains it too.
    paths = (deployer.file, *entry.inputs.paths, *parent_inputs.paths)
    if any(deployer.name in path for path in paths):
        name = f"{deployer.kind}/{deployer.name}"
    else:
        name = f"a deployer of kind {deployer.kind}"
    return f"{name} in {deployer.file}" if deployer.file else name
