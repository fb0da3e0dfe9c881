"""Compare the Helm values of a target whose config names a chart.

An app of apps passes its values on to other charts, which may be skipped or disabled. No render
then proves which values are secret, so only policy rules get them.
"""

from foretell.engine.agent.interface import AgentTools
from foretell.frozen import replace
from foretell.kubernetes.helm.values_diff import ComparedValues, compare_masked_values
from foretell.kubernetes.source_agents.compare.failed_sources import has_failed
from foretell.kubernetes.source_agents.compare.shared_secrets import list_secret_manifests
from foretell.kubernetes.source_agents.compare.target import ComparedTarget
from foretell.kubernetes.source_agents.pairs import SourcePairs
from foretell.kubernetes.sources.objects import join_documents
from foretell.model.digest import derive_key_with_id
from foretell.model.results.result import Done
from foretell.secrets.inputs import find_transformed_secrets
from foretell.secrets.names import get_name_patterns

_NOT_SHOWN = "# not shown, because the chart may pass secrets on to other charts\n"


async def add_values_diff(
    diff: Done, target: ComparedTarget, pairs: SourcePairs, tools: AgentTools, *, is_shown: bool
) -> Done:
    """Add the masked diff of the merged values, if `diff` compares the objects of a chart."""
    root = pairs.root
    objects = diff.results[0].unmasked
    if root.head_or_base.merged_values is None or objects is None or target.request.application:
        return diff

    secrets = target.request.placeholders
    if not is_shown:  # a rule can still print the values
        layers = [layer for render in root for layer in render.values]
        secrets |= await tools.isolation.run(find_transformed_secrets, [], layers)

    of_peers = list_secret_manifests(pairs) if pairs.peers.pairs else []
    values = ComparedValues(
        base=root.base.merged_values if root.base else None,
        head=root.head.merged_values if root.head else None,
        manifests=[join_documents(render.objects) for render in root],
        related=[*of_peers, *(layer for render in root for layer in render.other_values)],
        secrets=sorted(secrets),
        object_secrets=sorted(objects.secrets),
        outside_git=target.request.outside_git,
        has_failed=has_failed(root),
    )

    names = get_name_patterns(target.request.settings)
    hmac_key = derive_key_with_id(tools.secret_key, "content")
    result = await tools.derived.call(
        tools.isolation.run, compare_masked_values, values, names, hmac_key
    )
    if not is_shown:
        result = replace(
            result,
            current=_NOT_SHOWN,
            proposed=_NOT_SHOWN,
            diff="",
            additions=0,
            deletions=0,
            fields=(),
        )
    return replace(diff, results=(*diff.results, result))
