"""Terraform doesn't run on a pointer of Git LFS or an empty submodule that it may read."""

from pathlib import Path

import pytest

from foretell.errors import AgentRejected
from foretell.terraform.missing_content import require_content
from foretell.terraform.stack_search import read_stack


def check(tree: Path, missing: str, expression: str) -> None:
    """Check the stack `app`. `missing` is a pointer if it has an extension, or else a submodule."""
    path = tree / missing
    (path.parent if path.suffix else path).mkdir(parents=True)
    if path.suffix:
        path.write_text("version https://git-lfs.github.com/spec/v1\noid sha256:0\nsize 9\n")
    (tree / "app").mkdir(exist_ok=True)
    code = f'# See "{missing}"\noutput "a" {{ value = {expression} }}'
    (tree / "app/main.tf").write_text(code)
    require_content(read_stack(tree, "app"))


@pytest.mark.parametrize(
    ("missing", "expression"),
    [
        ("app/code.zip", "var.file"),
        ("app/logo.png", '"logo.png"'),
        ("app/logo.png", '"${var.name}.png"'),
        ("app/site/logo.png", '"${path.module}/site"'),
        ("app/site/logo.png", 'fileset(path.module, "**")'),
        ("assets/logo.png", '"../assets"'),
        ("app/vendor", 'fileset("${path.module}/vendor", "*.json")'),
        ("app/vendor", 'fileset(path.module, "**/*.json")'),
        ("vendor", 'fileset("../vendor/rules", "*.json")'),
        ("teams/vendor", 'fileset("../teams", "*/rules/*.json")'),
        ("vendor", 'fileexists("../vendor/rules/a.json")'),
    ],
)
def test_content_that_may_be_read_is_required(
    tmp_path: Path, missing: str, expression: str
) -> None:
    with pytest.raises(AgentRejected, match=missing):
        check(tmp_path, missing, expression)


@pytest.mark.parametrize("missing", ["app/docs/design.png", "app/theme", "other/a.zip", "vendor"])
def test_other_content_may_be_missing(tmp_path: Path, missing: str) -> None:
    check(tmp_path, missing, 'file("${path.module}/${var.policy}")')
