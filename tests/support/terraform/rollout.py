"""Three people who change stacks in staging and prod, with a separate CI job for each merge.

A stack's name, such as `prod/db`, is its directory under `live/`.
"""

import atexit
import json
import shutil
import subprocess
from collections.abc import Callable, Sequence
from copy import deepcopy
from datetime import timedelta
from functools import cache, wraps
from itertools import count
from pathlib import Path
from tempfile import mkdtemp
from typing import Any

from tests.support.services.github.models import Comment, Pull
from tests.support.terraform.team import Team, backend, resource

PEOPLE = ("ann", "kim", "lee")
STAGING = "staging/db"
PROD = "prod/db"


class Rollout:
    """By default, `ann` writes each pull request, and `kim` reviews it.

    Attributes:
        inventory: The content of `foretell.yaml`, which `write_inventory` saves.
        merged: The numbers of the merged pull requests, the oldest first.
    """

    def __init__(self, team: Team) -> None:
        self.team = team
        self.git = team.stacks.git
        self.root = team.stacks.directory
        self.fake = team.github.fake
        self.fake.repo("acme/shop").permissions.update(dict.fromkeys(PEOPLE, "write"))
        self.inventory: dict[str, Any] = {"discovery": {"stacks": {"paths": {}}}}
        self.merged: list[int] = []

    # Files

    def start(self, code: str, *stacks: str, approvers: int = 1) -> None:
        """Push and apply the stacks that the repository has before its first pull request."""
        for stack in stacks:
            self.create(stack, code)
            environment = stack.partition("/")[0]
            self.inventory["discovery"]["stacks"]["paths"][f"live/{environment}/*"] = [environment]
        if approvers > 1:
            self.inventory["approvers"] = {"prod": {"users": PEOPLE, "count": approvers}}
        self.write_inventory()
        self.team.github.push()
        for stack in stacks:
            self.apply_by_hand(stack)

    def write_inventory(self) -> None:
        self.team.stacks.write("foretell.yaml", json.dumps(self.inventory, indent=2))

    def create(self, stack: str, code: str, state: Path | None = None) -> None:
        self.write(stack, "backend.tf", backend(state or self.locate_state(stack)))
        self.write(stack, "main.tf", code)

    def write(self, stack: str, name: str, text: str) -> None:
        self.team.stacks.write(f"live/{stack}/{name}", text)

    def replace(self, stack: str, old: str, new: str, name: str = "main.tf") -> None:
        self.team.stacks.replace(f"live/{stack}/{name}", old, new)

    def add(self, stack: str, name: str, body: str = "") -> None:
        """Add a resource, in a file of the same name."""
        self.write(stack, f"{name}.tf", resource(name, body))

    def delete(self, stack: str, name: str = "") -> None:
        """Delete one file of a stack, or its whole directory."""
        self.git("rm", "-rq", f"live/{stack}/{name}")

    # States

    def locate_state(self, stack: str) -> Path:
        return self.team.states / stack.replace("/", "-")

    def read(self, stack: str) -> dict[str, Any]:
        """Return the `input` of each resource in a stack's state."""
        state = self.locate_state(stack)
        inputs = {}
        for entry in json.loads(state.read_text())["resources"] if state.exists() else ():
            for instance in entry["instances"] if entry["mode"] == "managed" else ():
                inputs[entry["name"]] = (instance["attributes"]["input"] or {}).get("value")
        return inputs

    def apply_by_hand(self, stack: str) -> None:
        self._run_tool(self.root / "live" / stack)

    def hotfix(self, stack: str, name: str, value: str) -> None:
        """Set a resource's `input` to the expression `value`, with code that is never pushed."""
        directory = Path(mkdtemp(dir=self.root.parent))
        code = backend(self.locate_state(stack)) + resource(name, f"input = {value}")
        (directory / "main.tf").write_text(code)
        self._run_tool(directory, f"-target=terraform_data.{name}")

    def _run_tool(self, directory: Path, *options: str) -> None:
        env = {"PATH": "/usr/bin:/bin", "HOME": str(self.root.parent)}
        for arguments in (["init"], ["apply", "-auto-approve", *options]):
            subprocess.check_output([self.team.shop.tool, *arguments], cwd=directory, env=env)
        shutil.rmtree(directory / ".terraform")

    def make_fragile(self, stack: str, block: str = "precondition") -> str:
        """Return a block that fails its resource's apply during an outage, but never its plan."""
        # The time is unknown during a plan, and a condition must have a reference.
        is_down = f'fileexists("{self._locate_outage(stack)}")'
        condition = f"timestamp() == terraform.workspace ? true : !{is_down}"
        check = f'condition = {condition}\nerror_message = "The cloud is down."'
        return f"lifecycle {{\n{block} {{\n{check}\n}}\n}}"

    def start_outage(self, stack: str) -> None:
        self._locate_outage(stack).touch()

    def end_outage(self, stack: str) -> None:
        self._locate_outage(stack).unlink(missing_ok=True)

    def _locate_outage(self, stack: str) -> Path:
        return self.locate_state(stack).with_suffix(".outage")

    # Pull requests

    def propose(
        self, author: str = "ann", reviewers: Sequence[str] = ("kim",), **options: Any
    ) -> int:
        """Open a pull request with the work tree. `GithubShop.open` has the options."""
        self.team.number += 1
        self.team.github.open(self.team.number, author=author, reviewer=None, **options)
        pull = self.get_pull(self.team.number)
        later = self.fake.clock.now() + timedelta(seconds=1)
        pull.reviews += [(reviewer, "APPROVED", pull.sha, later) for reviewer in reviewers]
        return pull.number

    def merge(self, number: int, method: str = "--no-ff") -> None:
        """Merge a pull request. A merge commit includes the edits of the work tree."""
        self.team.github.merge(number, method)
        self.merged.append(number)

    def land(self, author: str = "ann", reviewers: Sequence[str] = ("kim",), **options: Any) -> int:
        """Propose and merge the work tree, without running the apply job."""
        number = self.propose(author, reviewers, **options)
        self.merge(number)
        return number

    def get_pull(self, number: int) -> Pull:
        return self.fake.pull(self.fake.repo("acme/shop"), number)

    def run_job(self, code: int | None = 0, number: int | None = None) -> str:
        """Run the apply job of a merge, by default the last one. A second run resumes its apply."""
        number = number or self.merged[-1]
        self.team.shop.setenv("GITHUB_RUN_ID", str(100 + number))
        self.git("switch", "-q", "--detach", str(self.get_pull(number).merge_sha))
        log = self.team.shop.run("apply", code)
        self.git("switch", "-q", "main")
        return log

    # Comments

    def read_plan(self, number: int) -> str:
        """Return the comment from before the merge."""
        return self.team.github.read(number)[0]

    def announces_hold(self, number: int) -> bool:
        comment = self.read_plan(number)
        return "A review doesn't approve" in comment and "🚀" in comment

    def promises_apply(self, number: int) -> bool:
        return "The merge applies" in self.read_plan(number)

    def list_comments(self, text: str) -> list[Comment]:
        """Return the comments with this text, on all merged pull requests."""
        return [
            comment
            for number in self.merged
            for comment in self.fake.list_comments("acme/shop", number)
            if text in comment.body
        ]

    def list_requests(self) -> list[Comment]:
        """Return the comments that ask for a reaction."""
        return self.list_comments("reacts to this comment")

    def approve(self, *people: str) -> None:
        """React with 🚀 to every comment that asks for it."""
        assert self.list_requests()
        for comment in self.list_requests():
            rockets = [(person, "rocket") for person in people]
            comment.reactions += [rocket for rocket in rockets if rocket not in comment.reactions]

    def cancel(self, number: int, person: str = "lee") -> None:
        """React with 👎 to a pull request's report."""
        (report,) = (one for one in self.list_comments("Foretell Apply") if one.number == number)
        report.reactions.append((person, "-1"))

    # Assertions

    def assert_applied_as_reviewed(self) -> None:
        """Check that the last merge's comment promises the apply, and that its job needs no 🚀."""
        number = self.merged[-1]
        self.run_job()
        assert self.promises_apply(number), self.read_plan(number)
        assert not self.announces_hold(number), self.read_plan(number)

    def assert_held(self, stack: str, code: int | None = 2) -> None:
        """Check that the last merge's job leaves a stack's resources alone."""
        before = self.read(stack)
        log = self.run_job(code)
        assert self.read(stack) == before, log

    def assert_announced(self) -> None:
        """Check that the last merge's comment announces a 🚀, and promises no apply."""
        number = self.merged[-1]
        assert self.announces_hold(number), self.read_plan(number)
        assert not self.promises_apply(number), self.read_plan(number)


# Shared starts


def shared_start[T: Team | Rollout, *Options](
    play: Callable[[T, *Options], None],
) -> Callable[[T, *Options], None]:
    """Play the first steps of several tests only once, and give each later test a copy.

    It has to be the first thing that a test does with its team. It changes `Team.states`, and
    copies the repository, the states and the forge, but no variables or patches.
    """
    snapshots: dict[tuple[*Options], _Snapshot] = {}

    @wraps(play)
    def start(subject: T, /, *options: *Options) -> None:
        team = subject.team if isinstance(subject, Rollout) else subject
        # The stacks' code has the paths of their states, so those must be the same in each test.
        team.states = team.stacks.states = _make_shared_directory() / "states"
        if options in snapshots:
            snapshots[options].restore(team, subject)
        else:
            assert team.number == 0, "only the first steps of a test can be shared"
            _empty(team.states)
            play(subject, *options)
            snapshots[options] = _Snapshot(team, subject)

    return start


class _Snapshot:
    def __init__(self, team: Team, subject: Team | Rollout) -> None:
        self.files = Path(mkdtemp(dir=_make_shared_directory()))
        shutil.copytree(team.stacks.directory, self.files / "repository", symlinks=True)
        shutil.copytree(team.states, self.files / "states", symlinks=True)
        self.event = team.github.event.read_text()
        self.number = team.number

        fake = team.github.fake
        self.forge = deepcopy((fake.repos, fake.pulls, fake.comments, fake.statuses))
        self.next_id = next(fake.ids)
        if isinstance(subject, Rollout):
            self.rollout = deepcopy((subject.inventory, subject.merged))

    def restore(self, team: Team, subject: Team | Rollout) -> None:
        for name, directory in (("repository", team.stacks.directory), ("states", team.states)):
            _empty(directory)
            shutil.copytree(self.files / name, directory, symlinks=True, dirs_exist_ok=True)
        team.stacks.git("update-index", "-q", "--refresh")
        team.github.event.write_text(self.event)
        team.number = self.number

        fake = team.github.fake
        fake.repos, fake.pulls, fake.comments, fake.statuses = deepcopy(self.forge)
        fake.ids = count(self.next_id)
        if isinstance(subject, Rollout):
            subject.inventory, subject.merged = deepcopy(self.rollout)


@cache
def _make_shared_directory() -> Path:
    directory = Path(mkdtemp(prefix="foretell-starts-"))
    (directory / "states").mkdir()
    atexit.register(shutil.rmtree, directory)
    return directory


def _empty(directory: Path) -> None:
    """Keep the directory itself, because it may be the current one."""
    for path in directory.iterdir():
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()
