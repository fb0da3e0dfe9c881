"""Resolve the agent's config into the Application for one side of a plan.

The template can use the side's variables and version, as in `targetRevision: "{{ version.tag }}"`.

On a Foretell server, the template must also pass the checks in `untrusted.py`.
"""

from collections.abc import Mapping
from contextlib import suppress

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected
from foretell.frozen import Frozen, NoRepr, replace
from foretell.inventory.secrets import MaskedSecret
from foretell.kubernetes.argocd.inventory import BASE_BRANCH
from foretell.kubernetes.argocd.repository import is_pinned, is_same_repository
from foretell.kubernetes.argocd.server.config import CONFIG, ArgoCdConfig, ProposedCommit
from foretell.kubernetes.argocd.server.template import DesiredApplication, read_template
from foretell.kubernetes.argocd.server.untrusted import (
    check_template_fields,
    parse_untrusted_template,
)
from foretell.kubernetes.argocd.spec import ApplicationSource
from foretell.model.inputs.context import Side, Version
from foretell.model.inputs.revision import choose_revision
from foretell.model.plan import CommitRef, WorkspaceId
from foretell.system.git.versions import GitSource
from foretell.text.nested import map_strings
from foretell.text.urls import parse_url_or_path


class ApplicationSide(Frozen):
    """One side's validated config with its Application.

    Attributes:
        placeholders: The secret behind each placeholder. The Application has placeholders
            instead of the secrets that its template refers to, so Argo CD never receives them.
    """

    config: ArgoCdConfig
    application: DesiredApplication
    placeholders: NoRepr[Mapping[str, MaskedSecret]]


async def configure_side(
    side: Side, tools: AgentTools, workspace_id: WorkspaceId, github: CommitRef | None = None
) -> ApplicationSide:
    """Return a side's config, and an Application that is safe to render.

    `github` is the commit of the plan request. Raises AgentRejected for an invalid template, secret
    reference or config key.
    """
    unchecked = await _read_unchecked_side(side, tools, workspace_id)
    application = unchecked.application
    if not tools.settings.is_local:
        await check_template_fields(application.document, side, tools, workspace_id)

    if github and side.is_merge_base:
        github = replace(github, sha=side.version.tag)
    commits = _list_proposed_commits(unchecked.config, side, github)
    revisions = await _resolve_version_tag(application, side, tools, workspace_id, github=github)

    application = replace(application, commits=commits, version_revisions=revisions)
    return replace(unchecked, application=application)


async def find_other_revision(
    proposed: Side, tools: AgentTools, workspace_id: WorkspaceId, github: CommitRef | None
) -> GitSource | None:
    """Return a source in the pull request's repository that the version moves off its head."""
    if github is None:
        return None

    async def list_sources(side: Side) -> list[ApplicationSource]:
        configured = await configure_side(side, tools, workspace_id, github)
        return configured.application.pinned_sources

    for index, source in enumerate(await list_sources(proposed)):
        is_in_repository = is_same_repository(f"{github.owner}/{github.repo}", source.repo_url)
        if not is_in_repository or source.chart or source.revision == github.sha:
            continue

        # A revision that stays the same for another version is pinned by the template.
        probe = Version(**map_strings(proposed.version.to_dict(), lambda text: f"x{text}x"))
        with suppress(AgentRejected, IndexError):
            probed = await list_sources(replace(proposed, version=probe))
            if probed[index].revision == source.revision:
                continue
        return GitSource(None, parse_url_or_path(source.repo_url), source.revision)
    return None


async def read_unchecked_application(
    side: Side, tools: AgentTools, workspace_id: WorkspaceId
) -> DesiredApplication:
    """Return a side's Application without checking its protected fields. Never render it."""
    unchecked = await _read_unchecked_side(side, tools, workspace_id)
    return unchecked.application


async def _read_unchecked_side(
    side: Side, tools: AgentTools, workspace_id: WorkspaceId
) -> ApplicationSide:
    resolved = await CONFIG.resolve(side, tools, workspace_id)

    config = CONFIG.read(resolved.value)
    template = config.template
    if isinstance(template, str) and not tools.settings.is_local:
        template = await parse_untrusted_template(template, side, tools, workspace_id)
    return ApplicationSide(config, read_template(template), resolved.placeholders)


def _list_proposed_commits(
    config: ArgoCdConfig, side: Side, github: CommitRef | None
) -> tuple[ProposedCommit, ...]:
    """Return the commits to preview, in order of precedence."""
    commits = []
    if config.revision is not None:
        commits.append(config.revision)
    if github:
        repository = f"{github.owner}/{github.repo}"
        branch = str(side.version.metadata.get(BASE_BRANCH) or "")
        commits.append(ProposedCommit(repository=repository, commit=github.sha, branch=branch))
    return tuple(commits)


async def _resolve_version_tag(
    application: DesiredApplication,
    side: Side,
    tools: AgentTools,
    workspace_id: WorkspaceId,
    *,
    github: CommitRef | None,
) -> dict[int, str]:
    """Return a git revision, by index, for each source that is templated with the version's tag.

    A tag may not exist in git. The version `{"tag": "pr-456", "metadata": {"commit": "abc123"}}`
    yields `targetRevision: pr-456`, but has to be rendered at `abc123`.
    """
    tag = side.version.tag
    sources = application.spec.sources
    # Only Argo CD can read the repository, so guess from the tag's format whether it's in git.
    revision = choose_revision(
        side.version, github, is_deployed=False, is_tag_in_git=is_pinned(tag)
    )
    if side.checkout or not revision:
        return {}
    is_tag_used = any(source.revision == tag for source in sources)
    if revision == tag or not is_tag_used:
        return {}

    # A hard-coded `targetRevision` that happens to equal the tag must stay. To recognize it,
    # render the template with a different tag: only the templated revisions change.
    probe_side = replace(side, version=replace(side.version, tag=f"{tag}-0"))
    probe = await read_unchecked_application(probe_side, tools, workspace_id)

    revisions = {}
    for index, (source, probe_source) in enumerate(zip(sources, probe.spec.sources, strict=False)):
        is_templated = source.revision == tag and probe_source.revision != tag
        if is_templated and not source.chart:
            revisions[index] = revision
    return revisions
