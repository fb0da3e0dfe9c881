"""Keep the secrets in an Application's parameters out of a plan.

A Helm parameter such as `db.password` can appear in an error from Argo CD, in the diff of the
manifests, and in the diff of the Application. Each has a function here. Secrets that are found in
the texts of `DiffConfig.related` are masked in the diff too.
"""

import json
from dataclasses import replace

from foretell.engine.agent.errors import mask_quoted_secrets
from foretell.engine.agent.interface import AgentTools
from foretell.kubernetes.agent.manifests import DiffConfig, ManifestDiff
from foretell.kubernetes.argocd.server.live_parameters import (
    find_live_only_values,
    mask_live_only_values,
)
from foretell.kubernetes.argocd.server.sources import list_tool_options
from foretell.kubernetes.argocd.server.target import ApplicationTarget
from foretell.kubernetes.argocd.server.template import JsonMap
from foretell.secrets.names import get_name_patterns


async def mask_parameters(tools: AgentTools, target: ApplicationTarget, message: str) -> str:
    """Mask the parameters that look secret, and those that only the live Application has."""
    secret_names = get_name_patterns(target.context.compare)
    message = await tools.isolation.run(
        mask_quoted_secrets, message, _list_all_tool_options(target), secret_names
    )
    return await tools.isolation.run(
        mask_live_only_values,
        message,
        live=list_tool_options(target.live_sources),
        desired=list_tool_options(target.desired.pinned_sources),
        public_text=json.dumps(target.desired.document),
    )


def configure_manifest_diff(target: ApplicationTarget) -> DiffConfig:
    """Return a config that masks a secret parameter wherever the chart prints it."""
    parameters = tuple(map(json.dumps, _list_all_tool_options(target)))
    return replace(make_diff_config(target), related=parameters)


async def configure_application_diff(
    tools: AgentTools,
    target: ApplicationTarget,
    manifests: tuple[str, ...],
    manifest_diff: ManifestDiff,
) -> DiffConfig:
    """Return a config that also masks the secret parameters that have harmless names."""
    diff_config = make_diff_config(target)
    live_options = list_tool_options(target.live_sources)
    desired_options = list_tool_options(target.desired.pinned_sources)

    # A parameter with a harmless name is secret if the chart renders it as a password.
    if live_options or desired_options:
        diff_config = replace(diff_config, related=manifests)

    # A value from `argocd app set` may have been kept out of git because it's secret.
    if live_options and live_options != desired_options:
        public_text = json.dumps(target.desired.document) + (manifest_diff.result.diff or "")
        live_only_values = await tools.isolation.run(
            find_live_only_values, live_options, desired_options, public_text
        )
        diff_config = replace(diff_config, always_masked=live_only_values)

    return diff_config


def make_diff_config(target: ApplicationTarget) -> DiffConfig:
    """Return a config that masks the secrets that the template refers to."""
    placeholders = frozenset(target.side.placeholders)
    return DiffConfig(target.context.compare, placeholders, subject="the Application")


def _list_all_tool_options(target: ApplicationTarget) -> list[JsonMap]:
    return list_tool_options([*target.live_sources, *target.desired.pinned_sources])
