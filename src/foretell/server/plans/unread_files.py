"""Find the changed files of a pull request that no deployment in a server's inventory reads.

The webhook plans each deployment separately. So each plan stores the files that its own targets
don't read, and a file is *uncovered* if all plans list it:

    changed files    web doesn't read    db doesn't read    uncovered
    charts/web/…                         yes
    charts/cart/…    yes                 yes                yes

A plan of a whole repository lists none, because `planning/coverage.py` reports its files.
"""

import os
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import Agents
from foretell.engine.coverage.config_paths import list_required_paths
from foretell.engine.coverage.unread import list_unread_files
from foretell.errors import AgentRejected, AgentUnavailable, Forbidden
from foretell.forges.github.forge import Forge
from foretell.frozen import Frozen, replace
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import Policy
from foretell.model.invocation import Status
from foretell.model.plan import Plan, PlanRequest, UnreadFile
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.model.status.rollup import TargetRollup, aggregate_targets, group_applications
from foretell.model.status.state import InvocationState
from foretell.server.plans.git_sources import retry_briefly
from foretell.server.store.postgres import Store, Tx
from foretell.system.git.versions import check_out_pull_request
from foretell.system.isolation.sandbox import Isolation
from foretell.system.reads import Changes
from foretell.text.globs import matches_any

type SelectPassedData = Callable[[Path, Path, Collection[str]], set[str]]
"""Given the base and the head, returns the changed files that a script passes to a deployment."""


def find_unread_files(plans: Sequence[Plan]) -> tuple[ChangedFile, ...]:
    """Return the deployment input and the data files that none of a head's current plans reads."""
    entries_by_path = defaultdict[str, list[UnreadFile]](list)
    for plan in plans:
        for file in plan.unread_files:
            entries_by_path[file.path].append(file)

    unread = []
    for path, entries in sorted(entries_by_path.items()):
        if len(entries) != len(plans):
            continue
        if any(file.is_input for file in entries):
            blocks = any(file.blocks for file in entries)
            unread.append(ChangedFile(path, Coverage.NOT_COVERED, blocks=blocks))
        elif all(file.is_data for file in entries):
            unread.append(ChangedFile(path, Coverage.NO_INPUT, is_unread=True))
    return tuple(unread)


class UnreadFileFinder(Frozen):
    """Computes `Plan.unread_files`."""

    store: Store
    agents: Agents
    forge: Forge | None
    isolation: Isolation
    select_passed_data: SelectPassedData | None = None

    async def find(self, plan: Plan) -> tuple[UnreadFile, ...]:
        """Return the unread files of a plan whose agents have finished.

        Raises AgentRejected if git stays down, and Unavailable or RateLimited if GitHub is.
        """
        async with self.store.begin() as tx:
            targets = aggregate_targets(await tx.get_first_round(plan.id))
            families = group_applications(targets)
            if any(_may_read_anything(*family) for family in families):
                return ()

            states = [state for rollup, _ in families for state in rollup.target.invocations]
            untracked = await _load_contexts(tx, filter(_is_untracked, states))
            one_per_agent = await _load_contexts(
                tx, {state.agent: state for state in states}.values()
            )
            policies = await tx.list_policies(plan.workspace_id)

        if not plan.request.webhook.may_change_input:
            return await self._find_passed_data(one_per_agent, targets, policies)

        checked_out = await retry_briefly(partial(self._check_out, one_per_agent))
        changes = checked_out or await self._list_names(plan.request)
        unread = changes.files.difference(*(rollup.changed_files for rollup in targets))
        if not unread:
            return ()

        has_deletions = any(not os.path.lexists(changes.head / path) for path in unread)
        former_paths = await self._list_former_paths(states) if has_deletions else set()
        passed = await self._select_passed(checked_out, unread) if checked_out else set()
        changes = replace(changes, files=unread)
        return await self.isolation.run(
            list_unread_files, changes, untracked, former_paths, policies, passed_data=passed
        )

    async def _find_passed_data(
        self,
        contexts: Iterable[DispatchContext],
        targets: Sequence[TargetRollup],
        policies: Sequence[Policy],
    ) -> tuple[UnreadFile, ...]:
        """For a change of only code or documentation, return the files that a script deploys.

        They block nothing, so an outage of git doesn't fail the plan.
        """
        try:
            changes = await self._check_out(contexts)
        except AgentUnavailable:
            return ()
        if changes is None:
            return ()

        unread = changes.files.difference(*(rollup.changed_files for rollup in targets))
        passed = await self._select_passed(changes, unread)
        undeployed = [glob for policy in policies for glob in policy.undeployed_paths]
        return tuple(
            UnreadFile(path, is_input=False, blocks=False, is_data=True)
            for path in sorted(passed)
            if not matches_any(path, undeployed)
        )

    async def _select_passed(self, changes: Changes, paths: Collection[str]) -> set[str]:
        if self.select_passed_data is None:
            return set()
        return await self.isolation.run(self.select_passed_data, changes.base, changes.head, paths)

    async def _list_former_paths(self, states: Iterable[InvocationState]) -> set[str]:
        """Return the paths that a target's recorded config names, and its present one doesn't."""
        async with self.store.begin() as tx:
            contexts = await _load_contexts(tx, states)

        paths = set[str]()
        for context in contexts:
            if context.current:
                recorded = set(list_required_paths(context.current))
                paths |= recorded.difference(list_required_paths(context.side))
        return paths

    async def _check_out(self, contexts: Iterable[DispatchContext]) -> Changes | None:
        """Return the pull request's files, with the credentials of any agent that can read them."""
        for context in contexts:
            agent = self.agents.find(context.agent.type)
            if agent and context.target_branch:
                with suppress(AgentRejected), mask_errors():  # it may use another repository
                    source = await agent.find_git_source(context)
                    if source and source.checkouts:
                        return await check_out_pull_request(
                            source.checkouts, source.repository, context
                        )
        return None

    async def _list_names(self, request: PlanRequest) -> Changes:
        """Return the changed paths without their contents. Such files can warn, but never block."""
        ref = request.github
        assert ref is not None, "the plan is from the webhook"
        paths = None
        if self.forge:
            with suppress(Forbidden):
                paths = await self.forge.list_files_since(
                    ref.owner, ref.repo, request.webhook.base_branch, ref.sha
                )
        no_files = Path(os.devnull)  # every path below it reads as missing
        return Changes.from_files(no_files, no_files, paths or ())


def _may_read_anything(target: TargetRollup, applications: Sequence[TargetRollup]) -> bool:
    """Return whether the pull request may change a target through files that no agent reports."""
    has_untracked_agent = any(
        _is_untracked(state) and state.status is not Status.UNSUPPORTED
        for state in target.target.invocations
    )
    return has_untracked_agent and any(
        rollup.has_changes is not False and not rollup.is_undeployed
        for rollup in (target, *applications)
    )


def _is_untracked(state: InvocationState) -> bool:
    return state.evidence.changed_files is None


async def _load_contexts(tx: Tx, states: Iterable[InvocationState]) -> list[DispatchContext]:
    return [context for state in states if (context := await tx.get_context(state.id))]
