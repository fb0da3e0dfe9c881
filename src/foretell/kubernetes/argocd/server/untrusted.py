"""Check what a version inserts into the Application template, as in `{{ version.tag }}`.

On a Foretell server, versions come from API clients, who are less trusted than the config's author.
So a version may neither inject YAML into the template, nor choose fields such as `repoURL`. Local
runs skip both checks.
"""

from typing import Final

from foretell.engine.agent.interface import AgentTools
from foretell.engine.agent.protected_fields import check_protected_fields
from foretell.kubernetes.argocd.server.config import CONFIG
from foretell.kubernetes.argocd.server.injection import has_same_structure, remove_yaml_syntax
from foretell.kubernetes.argocd.server.template import JsonMap, make_template_error, parse_template
from foretell.model.context import Side
from foretell.model.plan import JsonObject, WorkspaceId

_PROTECTED_FIELDS: Final = (
    "template.metadata.name",
    "template.metadata.namespace",
    "template.spec.project",
    "template.spec.destination.name",
    "template.spec.destination.server",
    "template.spec.destination.namespace",
    *(
        f"template.spec.{source}.{name}"
        for source in ("source", "sources", "sourceHydrator.drySource")
        for name in ("repoURL", "path", "chart", "helm.releaseName", "helm.valueFiles")
    ),
)
"""The fields that decide which Application, cluster, repositories and files Argo CD reads."""


async def parse_untrusted_template(
    text: str, side: Side, tools: AgentTools, workspace_id: WorkspaceId
) -> JsonMap:
    """Parse a rendered template. Raises AgentRejected if a value from a client injects YAML."""
    document = await tools.isolation.run(parse_template, text)

    # Render again without YAML syntax in the client's values. The structure must stay the same.
    sanitized_side = remove_yaml_syntax(side)
    if sanitized_side == side:
        return document
    sanitized_text = (await CONFIG.resolve(sanitized_side, tools, workspace_id)).value["template"]
    if sanitized_text == text:
        return document

    sanitized_document = await tools.isolation.run(parse_template, sanitized_text)
    if not has_same_structure(document, sanitized_document):
        raise make_template_error(
            "a value from the version changes the structure of the YAML. Insert the value with "
            "`| tojson`, or write the template as a map",
        )
    return document


async def check_template_fields(
    document: JsonMap, side: Side, tools: AgentTools, workspace_id: WorkspaceId
) -> None:
    """Raise AgentRejected if the untrusted request sets a field such as `repoURL`."""

    async def render(other_side: Side) -> JsonObject:
        template = (await CONFIG.resolve(other_side, tools, workspace_id)).value["template"]
        if isinstance(template, str):
            template = await tools.isolation.run(parse_template, template)
        return {"template": template}

    await check_protected_fields(side, {"template": document}, _PROTECTED_FIELDS, render)
