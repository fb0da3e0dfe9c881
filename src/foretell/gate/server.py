"""On a server: fetch a pull request's repository, and read it as a pipeline does (ADR 26)."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from foretell.discovery.revisions import RepositoryOrigin
from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import AgentTools
from foretell.engine.agent.repository import fetch_source
from foretell.engine.store.rows import PlanInputs, RepositoryFindings
from foretell.errors import InvalidRequest
from foretell.gate.pull_request import PullRequestFiles, read_pull_request
from foretell.model.commit import ChangedFile
from foretell.model.context import Source
from foretell.model.inventory import Policy, RepositorySettings
from foretell.model.plan import Plan
from foretell.model.summary import PlanReport
from foretell.system.sandbox import reject_expensive_input
from foretell.system.sources import Sources


class PullRequestReader:
    """Implements `DeploymentReader`."""

    def __init__(self, tools: AgentTools) -> None:
        self._tools = tools
        self._sources = Sources(tools.settings)

    async def read_deployments(
        self, plan: Plan, workspace: PlanInputs
    ) -> tuple[Sequence[PlanInputs], RepositoryFindings]:
        settings = workspace.deployment.repository
        assert settings is not None, "the deployment stands for a repository"
        revisions = await self._find_revisions(plan, settings)
        files = await self._check_out(plan, settings, revisions)
        with reject_expensive_input("finding the deployments of the repository"):
            change = await self._tools.isolation.run(read_pull_request, files)
        evaluated = {policy.name for policy in workspace.inventory.policies}
        unused_policies = sorted({policy.name for policy in change.policies} - evaluated)
        findings = RepositoryFindings(
            settings,
            revisions,
            {inputs.deployment.slug: inputs.deployment.name for inputs in change.all_inputs},
            (*change.list_open_questions(()), *map(_ask_about_policy, unused_policies)),
            change.inventory_changes,
        )
        return [replace(item, owner=workspace.deployment) for item in change.all_inputs], findings

    async def account_for_files(
        self,
        plan: Plan,
        findings: RepositoryFindings,
        reports: Sequence[PlanReport],
        policies: Sequence[Policy],
    ) -> tuple[ChangedFile, ...]:
        files = await self._check_out(plan, findings.settings, findings.revisions)
        with reject_expensive_input("reading the changed files"):
            return await self._tools.isolation.run(_account_for_files, files, reports, policies)

    async def _find_revisions(
        self, plan: Plan, settings: RepositorySettings
    ) -> tuple[Source, Source]:
        """Return the tip of the target branch, and the result of the merge."""
        webhook, ref = plan.request.webhook, plan.request.github
        if ref is None or not webhook.pull_request_key:
            raise InvalidRequest(
                "a deployment with `repository` is planned only for pull requests from GitHub's "
                "webhook: comment `foretell plan` on the pull request"
            )
        if not webhook.merge_base:
            raise InvalidRequest(
                f"cannot find the merge base with {webhook.base_branch}: give Foretell's "
                "credentials for GitHub read access to Contents, and comment `foretell plan`"
            )
        url = self._tools.secrets.resolve(settings.url)
        with mask_errors(url.secrets):
            tip = await self._sources.resolve(url.value, f"refs/heads/{webhook.base_branch}")
        merges_into = None if tip == webhook.merge_base else (webhook.merge_base, tip)
        return Source("", tip, settings.url), Source("", ref.sha, settings.url, merges_into)

    async def _check_out(
        self, plan: Plan, settings: RepositorySettings, revisions: tuple[Source, Source]
    ) -> PullRequestFiles:
        with mask_errors():
            fetched = [
                await fetch_source(source, self._sources, self._tools, plan.id)
                for source in revisions
            ]
            changes = await self._sources.compare(*fetched)
        webhook = plan.request.webhook
        url = f"https://{webhook.pull_request_key.partition('#')[0]}"
        origin = RepositoryOrigin(url, webhook.default_branch)
        return PullRequestFiles(*revisions, changes, origin, [Path(settings.inventory)])


def _account_for_files(
    files: PullRequestFiles, reports: Sequence[PlanReport], policies: Sequence[Policy]
) -> tuple[ChangedFile, ...]:
    return replace(read_pull_request(files), policies=policies).account_for_files(reports)


def _ask_about_policy(name: str) -> str:
    return (
        f"Do you want this server to evaluate the policy {name}? It doesn't read rules from the "
        "repository. To answer, add the policy to the workspace's inventory."
    )
