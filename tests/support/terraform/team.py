"""A team that merges pull requests for small stacks, and approves their plans."""

import json
import re
from typing import Any

from tests.support.terraform.shop import GithubShop, Shop
from tests.support.terraform.terragrunt_repository import INCLUDE

LIST = 'discovery: {stacks: {paths: {"live/dev/*": [dev]}}}\n'
ROOT = """\
remote_state {
  backend  = "local"
  generate = { path = "backend.tf", if_exists = "overwrite" }
  config   = { path = "STATES/${basename(get_terragrunt_dir())}" }
}
"""


def resource(name: str, body: str = "") -> str:
    return f'resource "terraform_data" "{name}" {{\n{body}\n}}\n'


def backend(path: object) -> str:
    return f'terraform {{\n  backend "local" {{ path = "{path}" }}\n}}\n'


class Team:
    """Starts without stacks. By default, `live/dev/NAME` has the state file `NAME`."""

    def __init__(self, shop: Shop, github: GithubShop) -> None:
        self.shop = shop
        self.github = github
        self.stacks = shop.stacks
        self.states = shop.stacks.states
        self.states.mkdir()
        self.number = 0
        self.stacks.git("rm", "-rq", "live", "modules")
        self.stacks.write("foretell.yaml", LIST)
        github.push()

    def write(self, name: str, code: str = "", state: str = "") -> None:
        code = backend(self.states / (state or name)) + (code or resource(name))
        self.stacks.write(f"live/dev/{name}/main.tf", code)

    def write_unit(self, name: str, code: str = "", config: str = "") -> None:
        self.stacks.write("live/root.hcl", ROOT.replace("STATES", str(self.states)))
        self.stacks.write(f"live/dev/{name}/terragrunt.hcl", INCLUDE + config)
        self.stacks.write(f"live/dev/{name}/main.tf", code or resource(name))

    def use_unknown_key(self, state: str) -> str:
        """Return a unit's config for a state in a directory that Foretell can't evaluate."""
        key = f'config = {{ path = "${{get_env("PLACE", "{self.states}")}}/{state}" }}'
        return re.sub(r"config .*", key, ROOT)

    def remove(self, *names: str, request: str = "") -> None:
        self.stacks.git("rm", "-rq", *(f"live/dev/{name}" for name in names))
        if request:
            self.shop.append("foretell.yaml", f"destroy: [{request}]\n")

    def deploy(self) -> None:
        """Apply the work tree. Its inventory is pushed first, so that it applies to the plan."""
        self.stacks.git("add", "--all")
        self.stacks.git("commit", "--allow-empty", "-qm", "List", "foretell.yaml")
        self.stacks.git("update-ref", "refs/remotes/origin/main", "HEAD")
        self.merge()
        self.shop.run("apply")

    def propose(self, code: int = 0) -> str:
        """Open and review a pull request with the work tree, and return its comment."""
        self.number += 1
        self.github.open(self.number, code=code)
        return "".join(self.github.read(self.number))

    def merge(self, method: str = "--no-ff") -> str:
        comment = self.propose()
        self.github.merge(self.number, method)
        return comment

    def merge_unchecked(self, method: str = "--no-ff", **options: Any) -> None:
        """Merge the work tree, whatever the check says. `GithubShop.open` has the options."""
        self.number += 1
        self.github.open(self.number, code=None, **options)
        self.github.merge(self.number, method)

    def approve_all(self) -> str:
        """Run the apply job, approve whatever it offers, and run it again. Return both logs."""
        log = self.shop.run("apply", None)
        for number in range(1, self.number + 1):
            self.github.react(number)
        return log + self.shop.run("apply", None)

    def read_report(self, number: int = 0) -> str:
        comments = self.github.read(number or self.number)
        return next(comment for comment in comments if "Foretell Apply" in comment)

    def list_resources(self, state: str) -> list[str]:
        resources = json.loads((self.states / state).read_text())["resources"]
        return [entry["name"] for entry in resources if entry["mode"] == "managed"]
