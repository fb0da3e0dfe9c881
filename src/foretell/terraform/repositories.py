"""Find the commit to plan, and check that it is allowed. A plan runs code from the repository."""

from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected
from foretell.model.context import Side, Source, Version
from foretell.model.digest import digest
from foretell.model.plan import CommitRef, PlanId
from foretell.system.git.checkouts import FULL_SHA, Checkouts
from foretell.system.memory_cache import MemoryCache
from foretell.system.sources import AllowedLocations, is_planned_repository
from foretell.terraform.settings import TerraformRepositorySettings
from foretell.text.urls import Url, UrlOrPath, parse_url_or_path

LOCAL_REPOSITORY: Final = "."
"""The value of `repository.url` that refers to the repository of a local plan."""
SHA_KEY: Final = "git/sha"
"""The key in a version's metadata whose value is the commit SHA."""
_REF_SEPARATOR: Final = "?ref="


@dataclass(frozen=True, slots=True)
class RepositoryLocation:
    """A config's `repository`. `url` may end in `?ref=REVISION`, `token` is for https."""

    url: str
    token: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class Commit:
    """A commit of a repository. An empty `sha` means a folder outside of git."""

    repository: UrlOrPath = field(repr=False)
    sha: str

    @property
    def name(self) -> str:
        """The abbreviated commit id, for messages."""
        return self.sha[:12] or "uncommitted"


@dataclass(frozen=True, slots=True)
class Repositories:
    """Find commits and check them out, once for all targets of a plan.

    A server never plans a commit of a fork, or a URL from a request.
    """

    checkouts: Checkouts
    allow_list: AllowedLocations
    cache: MemoryCache

    @classmethod
    def from_tools(cls, tools: AgentTools) -> "Repositories":
        """Allow the repositories that the settings list, even if they are on private servers."""
        locations = tools.settings.get(TerraformRepositorySettings).terraform_repositories
        allow_list = AllowedLocations.from_settings(
            tools.settings, map(parse_url_or_path, locations)
        )
        return cls(allow_list.make_checkouts(tools.settings), allow_list, tools.cache)

    async def find_commit(
        self, location: RepositoryLocation, plan: PlanId, side: Side, head: CommitRef | None
    ) -> Commit:
        """Return the commit to plan for `side`. `head` is the head of the plan's pull request.

        All targets of a plan get the same commit, even if a branch moves. Raises AgentRejected if
        no commit is set or it isn't allowed, and AgentUnavailable if the repository can't be
        reached.
        """
        source, version = side.source, side.version
        revision_inputs = (
            [source.repository, source.revision] if source else [],
            [head.owner, head.repo, head.sha] if head else [],
            [version.tag, version.metadata.get(SHA_KEY)],
        )
        key = digest("terraform-commit", plan, location.url, location.token, revision_inputs)
        return await self.cache.get_or_create(
            key, lambda: self._resolve_commit(location, side, head)
        )

    async def check_out(self, commit: Commit) -> Path:
        """Return a read-only folder with the commit's files."""
        if not commit.sha and isinstance(commit.repository, Path):
            return commit.repository
        return await self.checkouts.check_out(commit.repository, commit.sha)

    async def _resolve_commit(
        self, location: RepositoryLocation, side: Side, head: CommitRef | None
    ) -> Commit:
        """Find the commit without the cache. `?ref=` in the URL overrides any other revision."""
        url, _, revision = location.url.partition(_REF_SEPARATOR)
        source = _get_source_if_same_repository(url, side.source)
        if source is None and url == LOCAL_REPOSITORY:
            raise AgentRejected(
                f"repository.url {LOCAL_REPOSITORY!r} works only with `foretell plan --local`. "
                "Set the repository's URL"
            )
        repository = Path(source.repository) if source else parse_url_or_path(url)
        self._check_repository_allowed(repository)
        if not revision:
            revision = (
                source.revision if source else _choose_revision(repository, side.version, head)
            )
        if not revision:  # a local plan of uncommitted files
            return Commit(repository, "")
        repository = _add_token(repository, location.token)
        sha = await self.checkouts.resolve(repository, revision)
        await self._reject_fork_commit(repository, sha)
        return Commit(repository, sha)

    def _check_repository_allowed(self, repository: UrlOrPath) -> None:
        if self.allow_list.allows(repository):
            return
        raise AgentRejected(
            f"{repository} is not allowed: a plan runs code from the repository, so a server "
            "plans only the repositories in FORETELL_TERRAFORM_REPOSITORIES"
        )

    async def _reject_fork_commit(self, repository: UrlOrPath, sha: str) -> None:
        """On a server, reject a commit that isn't on a branch or tag, since it may be from a fork.

        GitHub, for example, also serves a fork's commits at the URL of the parent repository.
        """
        if self.allow_list.entries is None or await self.checkouts.is_on_branch_or_tag(
            repository, sha
        ):
            return
        raise AgentRejected(
            f"commit {sha[:12]} is not on a branch or tag of {repository}, so it may come "
            "from a fork. A server does not plan it, because a plan runs code"
        )


def _add_token(repository: UrlOrPath, token: str) -> UrlOrPath:
    """Add the token to the URL. `system.git.command` sends it as a header."""
    if not token or isinstance(repository, Path) or repository.scheme != "https":
        return repository
    return replace(repository, user="x-access-token", password=token)


def _get_source_if_same_repository(url: str, source: Source | None) -> Source | None:
    """Return `source`, the repository being planned locally, if `url` refers to it."""
    return (
        source
        if url == LOCAL_REPOSITORY or is_planned_repository(parse_url_or_path(url), source)
        else None
    )


def _choose_revision(repository: UrlOrPath, version: Version, head: CommitRef | None) -> str:
    """Return the revision to plan if `repository.url` has no `?ref=`.

    Tries in order: the pull request's head (if the pull request is in this repository), the
    version's `git/sha` metadata, and the version's tag (if it's a full SHA). Raises AgentRejected
    if none applies, because falling back to a branch could plan the wrong code.
    """
    revision = _find_pull_request_sha(repository, head) or version.metadata.get(SHA_KEY)
    if isinstance(revision, str) and revision:
        return revision
    if FULL_SHA.fullmatch(version.tag):
        return version.tag
    raise AgentRejected(
        f"cannot determine which commit of {repository} to plan for version {version.tag}: "
        f"add the pull request to the request (`github`), set the metadata {SHA_KEY} of the "
        "version, or append a revision to repository.url, "
        f"such as {_REF_SEPARATOR}{{{{ version.tag }}}}"
    )


def _find_pull_request_sha(repository: UrlOrPath, head: CommitRef | None) -> str:
    """Return the head commit if the pull request belongs to this repository."""
    if head is None:
        return ""
    path = repository.repository if isinstance(repository, Url) else str(repository).lower()
    name = f"{head.owner}/{head.repo}".lower()
    return head.sha if f"/{path}".removesuffix(".git").endswith(f"/{name}") else ""
