"""Whatever a team merges and approves, a state is emptied only on a request for its stack.

Set HISTORY_SEEDS to `FIRST:COUNT` to try other histories.
"""

import os
import random
import shutil
from collections.abc import Callable
from typing import Any

import pytest
import yaml

from tests.support.terraform.team import Team, resource

FIRST_SEED, SEED_COUNT = map(int, os.environ.get("HISTORY_SEEDS", "0:3").split(":"))
STEPS = 7


class History:
    """Random pull requests. All stacks have the same resource, so only a destruction deletes it.

    Attributes:
        requested: The state of each stack that a pull request has removed and requested.
    """

    def __init__(self, team: Team, seed: int) -> None:
        self.team = team
        self.random = random.Random(seed)
        self.requested: set[str] = set()
        self.log: list[str] = []
        self.root = team.stacks.directory

    def step(self) -> None:
        edits: list[Callable[[str], None]] = [self.rename, self.copy, self.unlist, self.revert]
        edit = self.random.choice([*edits, self.delete, self.delete, self.delete_on_request])
        before = self.read_states()
        name = self.random.choice(sorted(before) or ["none"])
        if not before:
            edit = self.revert

        old_entries = self.read_inventory()["destroy"]
        edit(name)
        self.log.append(f"{edit.__name__} {name}")
        requests = set(self.read_inventory()["destroy"]).difference(old_entries)
        removed = before.keys() - self.read_states().keys()
        self.requested |= {before[name] for name in removed if f"live/dev/{name}" in requests}

        team = self.team
        team.number += 1
        team.github.open(team.number, is_planned=self.random.random() < 0.7, code=None)
        team.github.merge(team.number, self.random.choice(["--no-ff", "--squash"]))

    def rename(self, name: str) -> None:
        self.copy(name)
        self.delete(name)

    def copy(self, name: str) -> None:
        """Copy a stack, with its backend or with a copy of its state. It may stay unlisted."""
        new_name = f"stack{self.team.number}"
        state = self.read_states()[name]
        if self.random.random() < 0.5 and (self.team.states / state).exists():
            shutil.copy(self.team.states / state, self.team.states / new_name)
            state = new_name
        self.team.write(new_name, resource("db") + f"# {new_name}\n", state)
        if self.random.random() < 0.7:
            self.edit_inventory(add=new_name)

    def unlist(self, name: str) -> None:
        self.edit_inventory(drop=name)

    def delete(self, name: str) -> None:
        self.team.remove(name)
        if self.random.random() < 0.5:
            self.unlist(name)

    def delete_on_request(self, name: str) -> None:
        """Delete one or two stacks, and request only the first."""
        others = sorted(self.read_states().keys() - {name})
        self.delete(name)
        if others and self.random.random() < 0.3:
            self.delete(self.random.choice(others))
        self.edit_inventory(request=name)

    def revert(self, _: str) -> None:
        if self.log:
            self.team.stacks.git("read-tree", "--reset", "-u", "HEAD^")

    def read_states(self) -> dict[str, str]:
        """Return the name of each stack's state file."""
        files = self.root.glob("live/dev/*/main.tf")
        return {
            file.parent.name: os.path.basename(file.read_text().split('"')[3]) for file in files
        }

    def read_inventory(self) -> dict[str, Any]:
        return dict(yaml.safe_load((self.root / "foretell.yaml").read_text()))

    def edit_inventory(self, *, add: str = "", drop: str = "", request: str = "") -> None:
        inventory = self.read_inventory()
        paths = inventory["discovery"]["stacks"]["paths"]
        paths.pop(f"live/dev/{drop}", None)
        if add:
            paths[f"live/dev/{add}"] = ["dev"]
        if request:
            inventory["destroy"].append(f"live/dev/{request}")
        self.team.stacks.write("foretell.yaml", yaml.safe_dump(inventory))

    def approve_and_check(self) -> None:
        states = (path.name for path in self.team.states.iterdir() if not path.suffix)
        filled = list(filter(self.team.list_resources, states))
        self.team.approve_all()
        self.log.append("approve")

        emptied = {state for state in filled if not self.team.list_resources(state)}
        assert emptied <= self.requested, ", ".join(self.log)


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEED_COUNT))
def test_a_state_is_emptied_only_on_request(team: Team, seed: int) -> None:
    history = History(team, seed)
    team.stacks.write("foretell.yaml", "{discovery: {stacks: {paths: {}}}, destroy: []}")
    for name in ("a", "b", "c"):
        team.write(name, resource("db"))
        history.edit_inventory(add=name)
    team.deploy()

    for _ in range(STEPS):
        history.step()
        if history.random.random() < 0.3:
            history.approve_and_check()
    history.approve_and_check()
