"""A repository whose pull requests are planned with the real programs."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.everyday.plans import Shop, make_shop


@pytest.fixture
def shop(real_program: Callable[[str], Path], tmp_path: Path, monkeypatch, capsys) -> Shop:
    programs = {"HELM": "helm4", "KUSTOMIZE": "kustomize", "HELMFILE": "helmfile", "OPA": "opa"}
    for name, program in programs.items():
        monkeypatch.setenv(f"FORETELL_{name}", str(real_program(program)))
    return make_shop(tmp_path, monkeypatch, capsys)
