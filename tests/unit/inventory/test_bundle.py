"""An inventory is sent to a server as it was read."""

from pathlib import Path

import yaml

from foretell.inventory.bundle import merge_files
from foretell.inventory.load import load_inventory, parse_inventory


def test_files_and_rule_files_become_one_text_with_the_same_inventory(tmp_path: Path) -> None:
    (tmp_path / "rules").mkdir()
    (tmp_path / "rules" / "tag.rego").write_text('package a\n\ndeny contains "no" if false\n')
    (tmp_path / "a.yaml").write_text(
        "workspace: acme\n"
        "environments:\n  - {name: production}\n"
        "policies:\n"
        "  - name: images\n"
        "    rules:\n"
        "      - planValidationOpa: {name: no latest, file: rules/tag.rego}\n"
    )
    (tmp_path / "b.yml").write_text(
        'workspace: acme\nenvironments:\n  - {name: staging}\nresources:\n  - {identifier: "on"}\n'
    )
    loaded = load_inventory([tmp_path])
    sent = parse_inventory({"foretell.yaml": merge_files([tmp_path], loaded.inventory)})
    assert sent.workspace == "acme"
    assert sent.inventory == loaded.inventory


def test_maps_of_several_files_are_merged(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text("checks: {render-error: breaks}\n")
    (tmp_path / "b.yaml").write_text("checks: {refused: breaks}\n")

    bundle = merge_files([tmp_path], load_inventory([tmp_path]).inventory)

    assert yaml.safe_load(bundle) == {"checks": {"render-error": "breaks", "refused": "breaks"}}
