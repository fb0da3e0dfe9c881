"""`foretell drift` names the root modules that it doesn't check."""

import re

import pytest

from foretell.cli.app import run
from tests.support.terraform.stack_repository import StackRepository

WRITTEN = """\
jobAgents: [{name: tofu, type: terraform, config: {repository: {url: ., path: db}}}]
environments: [{name: prod}]
resources: [{identifier: eu}]
deployments: [{name: Database}]
"""


@pytest.mark.parametrize(
    ("inventory", "unlisted"),
    [
        ("discovery: {stacks: {paths: {db: [prod], sandbox: []}}}", "dns"),
        ("discovery: {exclude: [dns], stacks: {paths: {db: [prod]}}}", "sandbox"),
        (WRITTEN, "dns, sandbox"),
        ("discovery: {overrides: {'agent:terraform': {plan: {enabled: true}}}}", None),
    ],
)
@pytest.mark.usefixtures("tool")
def test_it_names_them(shop: StackRepository, capsys, inventory: str, unlisted: str | None) -> None:
    for name in ("db", "dns", "sandbox"):
        backend = f'backend "local" {{ path = "{shop.states}/{name}" }}'
        shop.write(f"{name}/main.tf", f"terraform {{\n {backend}\n}}\n")
    shop.write("foretell.yaml", inventory)
    shop.commit()

    for output in ("table", "markdown"):
        assert run(["drift", "-o", output]) == 0
        notes = re.findall(r"Not checked: the Terraform code in (.*?)\.", capsys.readouterr().out)
        assert notes == ([unlisted] if unlisted else [])
