"""A chart gets the values of an Application with the types that the real Argo CD gives them."""

import json
from pathlib import Path

from tests.support.argocd.repository import Repository, application
from tests.support.argocd.server import ArgoCd
from tests.support.everyday.lists import write_inventory
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.helm.value_types import (
    SET_VALUES,
    TYPES_CHART,
    VALUES_FILES,
    find_types,
    render_types,
)

HELM = {
    "valueFiles": VALUES_FILES,
    "valuesObject": {"inline": 20270106, "large": 1},
    "parameters": [
        {"name": "text", "value": "20270117", "forceString": True},
        *({"name": name, "value": value} for name, value in SET_VALUES),
    ],
}


def test_values_arrive_as_with_argo_cd(argo_cd: ArgoCd, shop: Shop, tmp_path: Path) -> None:
    repository = Repository(tmp_path / "repository")
    repository.commit(TYPES_CHART)
    argo_cd.kubernetes.create(application("types", repository.source("types", helm=HELM)))
    try:
        argo_cd.wait_for_application("types")
        expected = find_types(argo_cd.get_manifests("foretell", "types"))
    finally:
        argo_cd.delete_applications()

    manifest = json.dumps(application("types", {"repoURL": URL, "path": "types", "helm": HELM}))
    files = {"apps/types.yaml": manifest} | write_inventory({"apps": ["prod"]})
    shop.propose(TYPES_CHART | files, {})

    assert (expected["/large"], expected["/text"]) == ("int64 20270108", "string 20270117")
    assert expected["/inline"] == "float64 2.0270106e+07"
    assert render_types(shop.capsys) == expected
