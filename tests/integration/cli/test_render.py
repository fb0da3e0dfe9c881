"""`foretell render`."""

from pathlib import Path
from unittest.mock import AsyncMock

import pytest
import yaml

from foretell.cli.app import run
from foretell.kubernetes.source_agents.compare import comparer
from tests.support.argocd.small_fleet import INVENTORY, application
from tests.support.canary import assert_absent
from tests.support.git import GitRepository
from tests.support.kubernetes.gitops import CANARY, URL, manifest

FILES = {
    "foretell.yaml": f"{INVENTORY}ignore: [{{pointers: [/data/mode]}}]",
    "cluster/apps.yaml": application("shop") + application("spare"),
    "shop/secret.yaml": manifest("Secret", "db", stringData={"password": CANARY}),
    "shop/config.yaml": manifest("ConfigMap", "../shop", data={"copy": CANARY, "mode": "old"}),
    "spare/config.yaml": manifest("ConfigMap", "spare"),
}


@pytest.fixture(autouse=True)
def repository(work_tree: GitRepository) -> None:
    work_tree.commit(FILES)


@pytest.mark.slow
def test_secrets_are_masked_unless_asked_for(capsys: pytest.CaptureFixture[str]) -> None:
    Path("shop/config.yaml").unlink()
    assert run(["render", "shop", "--revision", "HEAD"]) == 0
    output = capsys.readouterr().out
    kinds = {item["kind"] for item in yaml.safe_load_all(output)}
    assert (kinds, "mode: old" in output) == ({"Application", "ConfigMap", "Secret"}, True)
    assert_absent(CANARY, output)
    assert run(["render", "eu-1/shop", "--revision", "HEAD", "--show-secrets"]) == 0
    assert CANARY in capsys.readouterr().out


@pytest.mark.slow
def test_another_application_is_only_searched_for_its_secrets(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    compared = AsyncMock(wraps=comparer._compare_application)
    monkeypatch.setattr(comparer, "_compare_application", compared)
    Path("spare/config.yaml").write_text(manifest("ConfigMap", "spare", data={"copy": CANARY}))

    assert run(["render", "spare"]) == 0

    assert [call.args[1].name for call in compared.call_args_list] == ["spare"]
    output = capsys.readouterr().out
    assert "copy: " in output
    assert_absent(CANARY, output)


@pytest.mark.slow
def test_a_directory_gets_what_can_be_rendered(tmp_path: Path, capsys) -> None:
    Path("spare/config.yaml").write_text("apiVersion: v1\nkind: ConfigMap\nmetadata: {")
    arguments = ["render", "eu-1", "--output-dir", str(tmp_path / "out")]
    assert run(arguments) == 1
    assert "error: fleet/production/eu-1/spare: cannot render" in capsys.readouterr().err
    assert sorted(path.name for path in tmp_path.glob("out/fleet/production/eu-1/shop/*")) == [
        "Application_default_shop.yaml",
        "ConfigMap_store_..%2Fshop.yaml",
        "Secret_store_db.yaml",
    ]
    assert run(arguments) == 1
    assert "cannot create" in capsys.readouterr().err
    assert run(["render", "shoq"]) == 1
    assert "The closest names: shop" in capsys.readouterr().err


@pytest.mark.slow
def test_a_flux_application_gets_variables_from_another(
    work_tree: GitRepository, capsys: pytest.CaptureFixture[str]
) -> None:
    spec = {"sourceRef": {"kind": "GitRepository", "name": "fleet"}, "targetNamespace": "default"}
    variables = {"substituteFrom": [{"kind": "ConfigMap", "name": "variables"}]}
    work_tree.commit(
        {
            "cluster/apps.yaml": manifest("GitRepository", "fleet", url=URL)
            + manifest("Kustomization", "web", path="web", postBuild=variables, **spec)
            + manifest("Kustomization", "settings", path="settings", **spec),
            "web/config.yaml": manifest("ConfigMap", "web", data={"region": "${region}"}),
            "settings/config.yaml": manifest("ConfigMap", "variables", data={"region": "north"}),
        }
    )
    assert run(["render", "web"]) == 0
    assert "region: north" in capsys.readouterr().out
