"""No file names a package registry or a path of one machine, and class names are unique."""

import ast
import re
import subprocess
from collections import Counter

from tests.support.paths import ROOT

# Each in two parts, so that this file passes its own check.
FORBIDDEN = [
    "pypi" + ".org",
    "files.python" + "hosted",
    "registry.np" + "mjs",
    "proxy.go" + "lang",
    "sum.go" + "lang",
    "static.crates" + ".io",
    "/wo" + "rk/",
    "/ro" + "ot/",
    "../sha" + "red",
]
ALLOWED = {(".ci/run", "../sha" + "red")}


def test_no_file_names_a_package_registry_or_a_machine_path() -> None:
    command = ["git", "grep", "--untracked", "-IoF", *(f"-e{text}" for text in FORBIDDEN)]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert result.returncode in (0, 1), result.stderr
    matches = {tuple(line.split(":", 1)) for line in result.stdout.splitlines()}
    assert matches <= ALLOWED


def test_every_package_says_what_it_is_for_and_where_to_start() -> None:
    for path in (ROOT / "src").rglob("__init__.py"):
        docstring = ast.get_docstring(ast.parse(path.read_text())) or ""
        assert re.search(r"(?i)\bstart\s+(reading|with)\b", docstring), path
        assert "\n\n" in docstring, path


def test_no_two_public_classes_have_the_same_name() -> None:
    texts = (path.read_text() for path in (ROOT / "src").rglob("*.py"))
    names = Counter(name for text in texts for name in re.findall(r"(?m)^class ([A-Z]\w*)", text))
    assert [name for name, count in names.items() if count > 1] == []


def test_no_module_imports_a_test_module() -> None:
    pattern = r"(from|import) tests\S*(\.| import )(test_|conftest)"
    command = ["git", "grep", "--untracked", "-nE", pattern, "--", "*.py"]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)

    assert result.returncode == 1, f"move the shared code to tests/support:\n{result.stdout}"


def test_every_package_has_a_test_directory_of_its_name() -> None:
    packages = {path.parent.name for path in ROOT.glob("src/foretell/*/__init__.py")}
    tested = {path.relative_to(ROOT).parts[2] for path in ROOT.glob("tests/*/*/**/test_*.py")}

    assert tested == packages
