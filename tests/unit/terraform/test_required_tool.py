"""Which of Terraform and OpenTofu a module needs."""

from pathlib import Path

import pytest

from foretell.terraform.cli import find_required_tool

LANGUAGE = 'language {\n  compatible_with {\n    opentofu = ">= 1.12"\n  }\n}\n'


@pytest.mark.parametrize(
    ("text", "tool"),
    [
        (LANGUAGE, "tofu"),
        ("\ufeff" + LANGUAGE.replace("\n", "\r\n"), "tofu"),
        (f'resource "a" "b" {{\n{LANGUAGE}}}\n', None),
        (f"/*\n{LANGUAGE}*/\n", None),
    ],
)
def test_only_opentofu_has_a_language_block(tmp_path: Path, text: str, tool: str | None) -> None:
    """Source: "Language and Compatibility Settings" in the docs of OpenTofu 1.12."""
    (tmp_path / "main.tf").write_text(text)
    assert find_required_tool(tmp_path, None) == tool
