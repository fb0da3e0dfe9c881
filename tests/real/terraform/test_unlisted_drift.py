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
    ("inventory", "output", "unlisted"),
    [
        ("discovery: {stacks: {paths: {db: [prod], sandbox: []}}}", "table", "dns"),
        ("discovery: {exclude: [dns], stacks: {paths: {db: [prod]}}}", "markdown", "sandbox"),
        (WRITTEN, "table", "dns, sandbox"),
        ("discovery: {overrides: {'agent:terraform': {plan: {enabled: true}}}}", "markdown", None),
    ],
)
@pytest.mark.usefixtures("tool")
def test_it_names_them(
    shop: StackRepository, capsys, inventory: str, output: str, unlisted: str | None
) -> None:
    for name in ("db", "dns", "sandbox"):
        backend = f'backend "local" {{ path = "{shop.states}/{name}" }}'
        shop.write(f"{name}/main.tf", f"terraform {{\n {backend}\n}}\n")
    shop.write("foretell.yaml", inventory)
    shop.commit()

    assert run(["drift", "-o", output]) == 0

    notes = re.findall(r"Not checked: the Terraform code in (.*?)\.", capsys.readouterr().out)
    assert notes == ([unlisted] if unlisted else [])
