"""The examples of the inventory reference are valid."""

import re

from foretell.engine.local import find_installed_agents
from foretell.inventory.load import parse_inventory
from foretell.system.settings import Settings
from tests.support.paths import ROOT

DOCS = ROOT / "docs"


def test_the_examples_are_valid() -> None:
    pages = ("reference/inventory.md", "guides/server.md")
    text = "".join((DOCS / page).read_text() for page in pages)
    examples = re.findall(r"```yaml\n(.*?)```", text, re.DOTALL)
    assert len(examples) >= 3
    for example in examples:
        loaded = parse_inventory({"example.yaml": example})
        assert len(loaded.inventory.deployments) == (1 if "deployments:" in example else 0)


def test_the_example_with_deployments_has_four_targets() -> None:
    text = (DOCS / "guides" / "discovery.md").read_text()
    *_, example = re.findall(r"```yaml\n(.*?)```", text, re.DOTALL)
    parsed = parse_inventory({"foretell.yaml": example}, agents=find_installed_agents(Settings()))
    assert parsed.warnings == ()
    assert len(parsed.targets["web"].targets) == 4
