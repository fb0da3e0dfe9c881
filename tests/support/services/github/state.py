"""The stand-in's state, and changes that tests make."""

from collections.abc import Sequence
from datetime import timedelta
from itertools import count
from typing import Any

from foretell.system.clock import Clock
from tests.support.services.github.keys import public_key
from tests.support.services.github.models import (
    Actor,
    ApiError,
    App,
    Check,
    Comment,
    CommitStatus,
    Permissions,
    Pull,
    Repo,
)

APP_PERMISSIONS: Permissions = {
    "checks": "write",
    "contents": "read",
    "metadata": "read",
    "pull_requests": "write",
}
WORKFLOW_BOT = "github-actions"


class GithubState:
    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.repos: dict[str, Repo] = {}
        self.moved: dict[str, Repo] = {}
        self.pulls: dict[tuple[int, int], Pull] = {}
        """By the repository's id and the number."""
        self.deliveries: list[dict[str, Any]] = []
        """The attempts to deliver an event to the App's webhook, the newest first."""
        self.redelivered: list[int] = []
        self.comments: dict[int, Comment] = {}
        self.issues: list[dict[str, Any]] = []
        """As the API shows them. All repositories share them."""
        self.caches: list[dict[str, str]] = []
        self.checks: dict[int, Check] = {}
        self.statuses: list[CommitStatus] = []
        self.apps: dict[int, App] = {}
        self.tokens: dict[str, Actor] = {}
        self.expiries: dict[str, float] = {}
        self.teams: dict[str, list[str]] = {}
        """The members of each team, by `ORGANIZATION/SLUG`."""
        self.ids = count(1001)

    def add_repository(self, full_name: str, *, fork_of: str = "") -> Repo:
        """Add a repository `owner/name`."""
        owner, _, name = full_name.partition("/")
        repo = Repo(next(self.ids), owner, name, self.clock.now(), fork_of=fork_of)
        self.repos[full_name.lower()] = repo
        return repo

    def add_cache(self, ref: str, key: str, age: timedelta = timedelta()) -> None:
        """Add an entry to the cache of Actions, as a job of that branch does."""
        created_at = (self.clock.now() - age).strftime("%Y-%m-%dT%H:%M:%S.%f000Z")
        self.caches.append({"ref": ref, "key": key, "created_at": created_at})

    def rename(self, full_name: str, to: str) -> None:
        """Rename a repository. The old name redirects to the new one."""
        repo = self.repos.pop(full_name.lower())
        repo.owner, _, repo.name = to.partition("/")
        self.repos[to.lower()] = self.moved[full_name.lower()] = repo

    def add_pull(
        self,
        full_name: str,
        number: int,
        sha: str,
        *,
        author: str = "octocat",
        fork: str = "",
        state: str = "open",
    ) -> Pull:
        """Add a pull request. `fork` is the full name of the repository with the branch."""
        repo = self.repo(full_name)
        head = self.repo(fork) if fork else repo
        pull = Pull(next(self.ids), repo, number, sha, head, author, self.clock.now(), state)
        self.pulls[(repo.id, number)] = pull
        return pull

    def push(self, full_name: str, number: int, sha: str) -> None:
        """Change the head of a pull request."""
        pull = self.pull(self.repo(full_name), number)
        pull.older_shas, pull.sha = (*pull.older_shas, pull.sha), sha

    def merge(self, full_name: str, number: int, sha: str) -> None:
        """Change the merge commit of a pull request, as GitHub does if the base moves."""
        pull = self.pull(self.repo(full_name), number)
        pull.merge_sha = sha
        pull.repo.parents[sha] = pull.base_sha, pull.sha

    def add_app(
        self,
        id: int,
        slug: str,
        private_key: str,
        *,
        owners: Sequence[str],
        permissions: Permissions = APP_PERMISSIONS,
    ) -> App:
        """Add an App that's installed on all repositories of the `owners`."""
        installations = {owner.lower(): next(self.ids) for owner in owners}
        keys = [public_key(private_key)] if private_key else []
        now = self.clock.now()
        app = App(id, slug, "acme", keys, permissions, now, installations)
        self.apps[id] = app
        return app

    def add_token(self, token: str, login: str, permissions: Permissions) -> None:
        """Add a personal token, or a workflow's (`ghs_…`), which belongs to the workflows' App."""
        app = None
        if token.startswith("ghs_"):
            app = 15368
            self.apps.setdefault(
                app, App(app, WORKFLOW_BOT, "github", [], permissions, self.clock.now())
            )
        self.tokens[token] = Actor(login, permissions, account=login, app=app)

    def revoke_tokens(self) -> None:
        """Revoke all installation tokens."""
        for token in [token for token, actor in self.tokens.items() if actor.app]:
            del self.tokens[token]

    def add_comment(
        self, full_name: str, number: int, login: str, body: str, *, app: int | None = None
    ) -> Comment:
        """Add a comment of another account, or an earlier one of Foretell."""
        now = self.clock.now()
        repo = self.repo(full_name)
        comment = Comment(next(self.ids), repo, number, login, app, body, now, now)
        self.comments[comment.id] = comment
        return comment

    def repo(self, full_name: str) -> Repo:
        """Return a repository by its full name in any case. Raises ApiError with 404."""
        repository = self.repos.get(full_name.lower())
        if repository is None:
            raise ApiError(404, "Not Found")
        return repository

    def pull(self, repo: Repo, number: int) -> Pull:
        """Return a pull request by its number. Raises ApiError with 404."""
        pull = self.pulls.get((repo.id, number))
        if pull is None:
            raise ApiError(404, "Not Found")
        return pull

    def list_comments(self, full_name: str, number: int) -> list[Comment]:
        """Return the comments of a pull request, oldest first."""
        repo = self.repo(full_name)
        return [
            comment
            for comment in self.comments.values()
            if comment.repo is repo and comment.number == number
        ]

    def list_checks(self, full_name: str, sha: str) -> list[Check]:
        """Return the checks of a commit, oldest first."""
        repo = self.repo(full_name)
        return [
            check for check in self.checks.values() if check.repo is repo and check.head_sha == sha
        ]

    def get_statuses(self, full_name: str, sha: str) -> dict[str, CommitStatus]:
        """Return the newest status of each context."""
        repo = self.repo(full_name)
        return {
            status.context: status
            for status in self.statuses
            if status.repo is repo and status.sha == sha
        }

    def set_token_lifetime(self, token: str, period: timedelta) -> None:
        """Make a token expire after `period`."""
        self.expiries[token] = (self.clock.now() + period).timestamp()
