"""Each field of Argo CD's CRDs is in an allow-list."""

from collections.abc import Callable
from pathlib import Path

import pytest

from foretell.kubernetes.argocd.allow_lists import APPLICATION, APPLICATION_SET
from foretell.kubernetes.sources.allow_lists import AllowList
from tests.support.kubernetes.crds import list_mismatches, read_spec_schema


@pytest.mark.parametrize(
    ("kind", "allow_list"), [("application", APPLICATION), ("applicationset", APPLICATION_SET)]
)
def test_the_list_has_the_fields_of_the_crd(
    real_tool: Callable[[str], Path], kind: str, allow_list: AllowList
) -> None:
    schema = read_spec_schema(real_tool("argocd").parent / "crds" / f"{kind}-crd.yaml")
    assert list(list_mismatches(allow_list, schema)) == []
