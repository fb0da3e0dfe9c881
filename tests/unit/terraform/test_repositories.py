"""Which commit of a repository is planned, and whether that's allowed."""

from pathlib import Path

import pytest

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.model.inputs.context import Checkout, Side
from foretell.model.plan import CommitRef, PlanId
from foretell.system.allowed_locations import AllowedLocations
from foretell.system.git import Checkouts
from foretell.system.git.versions import VersionFiles
from foretell.system.memory_cache import PlanCache
from foretell.system.net.allowed_servers import UNRESTRICTED
from foretell.terraform.repositories import Repositories, RepositoryLocation
from foretell.testing.agents import make_context, make_side
from foretell.text.urls import UrlOrPath, parse_url_or_path
from tests.support.git import commit_files

PLAN = PlanId("p-1")


def make_repositories(
    cache: Path, allowed: list[str] | None = None, checkouts: Checkouts | None = None
) -> Repositories:
    """Allow only these addresses, as on a server. None allows all, as on the command line."""
    addresses = None if allowed is None else [parse_url_or_path(address) for address in allowed]
    return Repositories(
        checkouts or Checkouts(cache, roots=None, network=UNRESTRICTED),
        AllowedLocations(addresses),
        PlanCache(),
    )


async def check_out(
    repositories: Repositories,
    location: RepositoryLocation,
    plan: PlanId,
    side: Side,
    head: CommitRef | None,
) -> VersionFiles:
    context = make_context("terraform", current=None, proposed=side, plan=plan)
    return await repositories.check_out(location, side, replace(context, github=head))


async def expect_rejection(
    allowed: list[str] | None, url: str, side: Side, cache: Path, head: CommitRef | None = None
) -> str:
    with pytest.raises(AgentRejected) as caught:
        await check_out(
            make_repositories(cache, allowed), RepositoryLocation(url), PLAN, side, head
        )
    return caught.value.message


@pytest.mark.parametrize(
    ("allowed", "url"),
    [
        ([], "https://git.test/acme/infra"),
        (["https://git.test/acme"], "https://git.test/acme-evil/infra"),
        (["https://git.test/acme"], "https://git.test/acme/../evil"),
        (["https://git.test/acme"], "https://git.test/acme/%2e%2e/evil"),
        (["https://git.test/acme"], "https://git.test.evil/acme"),
        (["https://git.test/acme/infra.git"], "https://git.test/acme/infra-2"),
        (["https://git.test/acme"], "http://git.test/acme/infra"),
        (["https://git.test/acme"], "https://user@git.test/acme/infra"),
        (["/srv/git"], "/srv/git-evil"),
        (["/srv/git"], "/srv/git/../evil"),
        (["/srv/git"], "srv/git"),
    ],
)
async def test_only_allowed_repositories_are_planned(
    tmp_path: Path, allowed: list[str], url: str
) -> None:
    message = await expect_rejection(allowed, url, make_side({}, tag="a" * 40), tmp_path)
    assert "is not allowed" in message


async def test_a_link_does_not_allow_another_directory(tmp_path: Path) -> None:
    (tmp_path / "ours").mkdir()
    (tmp_path / "theirs").mkdir()
    (tmp_path / "ours" / "link").symlink_to(tmp_path / "theirs")
    allowed = [str(tmp_path / "ours")]
    link = str(tmp_path / "ours" / "link")
    assert "is not allowed" in await expect_rejection(
        allowed, link, make_side({}, tag="a" * 40), tmp_path
    )


async def test_a_server_has_no_local_repository(tmp_path: Path) -> None:
    assert "Set the repository's URL" in await expect_rejection(None, ".", make_side({}), tmp_path)


async def test_a_missing_commit_is_an_error(tmp_path: Path) -> None:
    message = await expect_rejection(None, str(tmp_path), make_side({}, tag="v1.2"), tmp_path)
    assert f"cannot determine which commit of {tmp_path} to plan for version v1.2" in message
    assert "metadata.commit" in message


async def test_a_local_plan_reads_its_own_directory(tmp_path: Path) -> None:
    repositories = make_repositories(tmp_path / "cache")
    side = make_side({}, checkout=Checkout(str(tmp_path), ""))
    files = await check_out(repositories, RepositoryLocation("."), PLAN, side, None)
    assert files == VersionFiles(tmp_path)


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    """Create a repository acme/infra with one commit."""
    directory = tmp_path / "acme" / "infra"
    commit_files(directory)
    return directory


@pytest.mark.slow
async def test_the_head_counts_only_for_its_own_repository(
    tmp_path: Path, repository: Path
) -> None:
    deployed, proposed = commit_files(repository), commit_files(repository)
    side = make_side({}, tag=deployed)
    for name, sha in (("infra", proposed), ("web", deployed)):
        head = CommitRef("acme", name, proposed, 7)
        files = await check_out(
            make_repositories(tmp_path), RepositoryLocation(str(repository)), PLAN, side, head
        )
        assert files.commit == sha


async def test_all_targets_of_a_plan_use_the_same_commit_of_a_branch(
    tmp_path: Path, repository: Path
) -> None:
    repositories, url = make_repositories(tmp_path), f"{repository}?ref=main"
    first = await check_out(
        repositories, RepositoryLocation(url), PLAN, make_side({}, resource={"id": "1"}), None
    )
    newer = commit_files(repository)
    second = await check_out(
        repositories, RepositoryLocation(url), PLAN, make_side({}, resource={"id": "2"}), None
    )
    assert second == first
    assert (
        await check_out(repositories, RepositoryLocation(url), PlanId("p-2"), make_side({}), None)
    ).commit == newer


@pytest.mark.slow
async def test_a_revision_in_the_config_takes_precedence(tmp_path: Path, repository: Path) -> None:
    older, newer = commit_files(repository), commit_files(repository)
    side = make_side({}, checkout=Checkout(str(repository), older))
    repositories = make_repositories(tmp_path)
    for url, sha in ((".", older), (".?ref=main", newer), (str(repository), older)):
        assert (
            await check_out(repositories, RepositoryLocation(url), PLAN, side, None)
        ).commit == sha


class RecordingCheckouts(Checkouts):
    """Checkouts that record addresses instead of running git."""

    def __init__(self, cache: Path) -> None:
        super().__init__(cache, roots=None, network=UNRESTRICTED)
        self.addresses: list[UrlOrPath] = []

    async def resolve(self, repository: UrlOrPath, revision: str, plan_id: str = "") -> str:
        self.addresses.append(repository)
        return "a" * 40

    async def check_out(self, repository: UrlOrPath, sha: str, similar: object = None) -> Path:
        return Path(sha)

    async def is_on_branch_or_tag(self, repository: UrlOrPath, sha: str) -> bool:
        return True


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("https://git.test/acme/infra.git", "https://x-access-token:t%2Fk@git.test/acme/infra.git"),
        ("http://git.test/acme/infra.git", "http://git.test/acme/infra.git"),
        ("git@git.test:acme/infra.git", "git@git.test:acme/infra.git"),
    ],
)
async def test_a_token_needs_https_and_is_in_no_repr(
    tmp_path: Path, url: str, expected: str
) -> None:
    checkouts = RecordingCheckouts(tmp_path)
    location = RepositoryLocation(f"{url}?ref=main", "t/k")
    repositories = make_repositories(tmp_path, checkouts=checkouts)
    files = await check_out(repositories, location, PLAN, make_side({}), None)
    assert checkouts.addresses.pop() == parse_url_or_path(expected)
    assert "t%2Fk" not in repr((location, files))


async def test_a_token_is_sent_only_to_allowed_addresses(tmp_path: Path) -> None:
    checkouts = RecordingCheckouts(tmp_path)
    repositories = make_repositories(tmp_path, ["https://git.test/acme"], checkouts)
    with pytest.raises(AgentRejected, match="is not allowed"):
        await check_out(
            repositories,
            RepositoryLocation("https://evil.test/acme", "t"),
            PLAN,
            make_side({}),
            None,
        )
    assert checkouts.addresses == []


async def test_the_planned_commit_is_not_resolved_again(tmp_path: Path, monkeypatch) -> None:
    commit = commit_files(tmp_path / "infra", {"main.tf": ""})
    side = replace(make_side({}), checkout=Checkout(str(tmp_path / "infra"), commit))
    monkeypatch.delattr(Checkouts, "resolve")

    repositories = make_repositories(tmp_path / "cache")
    files = await check_out(repositories, RepositoryLocation("."), PLAN, side, None)

    assert files.commit == commit
