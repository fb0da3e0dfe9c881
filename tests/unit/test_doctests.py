"""Run the examples in Foretell's docstrings.

pytest's `--doctest-modules` would import every module, including scripts that run on import.
"""

import doctest
from importlib import import_module

import pytest

from tests.support.paths import ROOT


def list_modules_with_examples() -> list[str]:
    modules = []
    for path in sorted(ROOT.glob("src/foretell/**/*.py")):
        if ">>> " in path.read_text(encoding="utf-8"):
            parts = path.relative_to(ROOT / "src").with_suffix("").parts
            modules.append(".".join(parts).removesuffix(".__init__"))
    return modules


@pytest.mark.parametrize("module", list_modules_with_examples())
def test_docstring_examples(module: str) -> None:
    results = doctest.testmod(import_module(module), verbose=False)

    assert results.attempted > 0, "the module has an example in a place that doctest doesn't search"
    assert results.failed == 0, "see the captured output"
