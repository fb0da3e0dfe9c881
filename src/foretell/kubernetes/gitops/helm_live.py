"""Make a chart's render comparable with a release that is installed in a cluster.

The two differ even if nothing changes. A live release never lists the objects of `crds/`. And it
was rendered with the real secrets, whereas a plan gives the chart placeholders in their place.
For `crds/`, see `renderResources` in pkg/action/action.go (Helm 3.19.0).
"""

from collections.abc import Sequence
from dataclasses import replace

from foretell.kubernetes.agent.sides import ConfiguredSide
from foretell.kubernetes.gitops.pairs import ObjectSource, Render, SourcePair
from foretell.kubernetes.gitops.render import add_output, render_source
from foretell.kubernetes.helm.config import HelmConfig
from foretell.kubernetes.helm.live_release import LiveRelease
from foretell.kubernetes.helm.live_secrets import (
    has_same_secrets,
    mask_live_secrets,
    restore_placeholders,
    swap_placeholders,
)
from foretell.kubernetes.sources.objects import (
    RenderedObject,
    RenderResult,
    YamlDocument,
    join_documents,
)
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import DeploySpec
from foretell.model.diagnostic import Diagnostic
from foretell.reasons import Reason


async def pair_with_live_release(
    proposed: Render, live: LiveRelease, side: ConfiguredSide[HelmConfig], context: RenderContext
) -> SourcePair:
    """Return a pair of the live release, with its secrets masked, and the proposed render."""
    # A field derived from a secret differs from the live one only because of the placeholder:
    #     live            checksum: sha256(password)
    #     first render    checksum: sha256(placeholder)
    #     second render   checksum: sha256(another placeholder)
    # The diff treats a field that differs between the two renders as random, which hides the false
    # change. But if the secrets have changed, the checksum really changes, and must be shown.
    second_render = proposed.second_render
    if has_same_secrets(live.values, side.config.values, side.placeholders):
        second_render = await _render_with_other_placeholders(proposed.source, side, context)

    crds = {manifest.key for manifest in proposed.objects if manifest.is_in_crds}
    proposed = replace(
        proposed,
        objects=[manifest for manifest in proposed.objects if manifest.key not in crds],
        second_render=[manifest for manifest in second_render if manifest.key not in crds],
    )
    if live.note:
        proposed = replace(proposed, notes=(*proposed.notes, Diagnostic(Reason.NOTE, live.note)))

    masked_text = await context.tools.isolation.run(
        mask_live_secrets, live.text, join_documents(proposed.objects), side.placeholders
    )
    live_source = ObjectSource(
        deployer=None, spec=DeploySpec((), side.config.namespace), rules=proposed.source.rules
    )
    current = await _parse_render(context, live_source, masked_text)
    return SourcePair(base=replace(current, values=(live.values,)), head=proposed)


async def _render_with_other_placeholders(
    source: ObjectSource, side: ConfiguredSide[HelmConfig], context: RenderContext
) -> Sequence[RenderedObject]:
    release = source.helm_release
    assert release
    *values_files, _inline_values = release.values
    layers = (*values_files, swap_placeholders(side.config.values, side.placeholders))
    spec = DeploySpec((replace(release, values=layers),), side.config.namespace)
    render = await render_source(context, replace(source, spec=spec))

    # Swap the plain copies back, so that only the derived fields differ from the first render.
    text = await context.tools.isolation.run(
        restore_placeholders, join_documents(render.second_render), side.placeholders
    )
    return (await _parse_render(context, source, text)).objects


async def _parse_render(context: RenderContext, source: ObjectSource, text: str) -> Render:
    assert isinstance(source.spec, DeploySpec)
    output = RenderResult((YamlDocument(text),))
    return await add_output(context, Render(source), source.spec, output)
