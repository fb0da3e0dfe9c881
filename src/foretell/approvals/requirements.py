"""Read from the repository and the forge who must approve the stacks of a merged pull request.

A pull request could weaken the inventory's `approvers` along with the change that they guard. So an
apply must satisfy the rules from before the merge as well as those at the branch's tip (ADR 56).
`protection` determines which rules of a commit apply to a stack.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from foretell.approvals.decisions import Requirements
from foretell.approvals.protection import Protection
from foretell.approvals.stacks import MergedRepository, MergedTarget
from foretell.errors import Forbidden, InvalidRequest
from foretell.forges.history import MergeHistory
from foretell.forges.pipeline import retry_request
from foretell.model.approvers import ApproverRule, TeamMembers
from foretell.planning.approvers import check_environments


@dataclass(frozen=True, slots=True)
class RequirementsReader:
    """Combines the approver rules at the branch's `tip` with those from before a merge."""

    history: MergeHistory
    repository: MergedRepository
    tip: str
    log: Callable[[str], None]
    _protections: dict[str, Protection] = field(default_factory=dict)

    async def read(
        self, targets: Mapping[str, MergedTarget], before_merge: Sequence[str]
    ) -> Requirements:
        """Return the requirements for the targets, given the commits from before their merge.

        Raises:
            InvalidRequest: A rule at the tip matches no stack.
        """
        at_tip = await self._read_protection(self.tip)
        check_environments(at_tip.rules, {stack.environment for stack in at_tip.stacks.values()})

        earlier = [await self._read_earlier_protection(commit) for commit in before_merge]

        rules: dict[str, set[ApproverRule]] = {name: set() for name in targets}
        for name, target in targets.items():
            for protection in (at_tip, *earlier):
                rules[name].update(protection.select_rules(name, target.identity))

        all_rules = set[ApproverRule]().union(*rules.values())
        return Requirements(rules, await self._read_teams(all_rules))

    async def _read_earlier_protection(self, commit: str) -> Protection:
        """Return a commit's protection. If only its stacks are unreadable, its rules still count.

        An invalid inventory is only a warning here, because the pull request may be its repair.
        """
        rules: Sequence[ApproverRule] = ()
        try:
            rules = await self.repository.read_approvers(commit)
            return await self._read_protection(commit)
        except InvalidRequest as error:
            self.log(f"warning: the inventory before the merge is invalid: {error.message}")
            return Protection(rules)

    async def _read_protection(self, commit: str) -> Protection:
        if commit not in self._protections:
            rules = await self.repository.read_approvers(commit)
            stacks = {}
            if rules:
                # Comparing a commit with itself lists its stacks.
                compared = await self.repository.compare(commit, commit)
                stacks = {name: target.identity for name, target in compared.targets.items()}
            self._protections[commit] = Protection(rules, stacks)
        return self._protections[commit]

    async def _read_teams(self, rules: Iterable[ApproverRule]) -> TeamMembers:
        """Return the members of the rules' teams. A team that the token can't read has none."""
        members = {}
        errors = {}
        for team in sorted({team for rule in rules for team in rule.teams}):
            try:
                users = await retry_request(partial(self.history.list_team_members, team))
            except Forbidden as error:
                errors[team] = error.message
            else:
                members[team] = {user.lower() for user in users}
        return TeamMembers(members, errors)
