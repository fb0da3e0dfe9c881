"""A `secretGenerator` whose `envs` file has another format leaks no value."""

import re
from pathlib import Path

import pytest
import structlog

from foretell.cli.app import run
from tests.support.git import GitRepository

POD = """\
apiVersion: v1
kind: Pod
metadata: {name: web}
spec: {containers: [{name: web, image: web, args: ["VALUE"]}]}
"""
KUSTOMIZATION = "resources: [pod.yaml]\nsecretGenerator: [{name: db, envs: [db.env]}]"


@pytest.mark.parametrize(
    ("line", "value"),
    [
        ("password: VALUE", "plum7-harbor-%s"),
        ("license: 'VALUE' # rotated", "plum7-harbor-%s"),
        ('  "password": "VALUE",', "plum7-harbor-%s=="),
        ("password VALUE", "plum7-quay=harbor-%s"),
        ('{"user":"me","password":"VALUE"}', "plum7-harbor-%s"),
        ("<password>VALUE</password>", "plum7-harbor-%s"),
        ("ENV PASSWORD VALUE", "plum7-harbor-%s"),
        ("- VALUE", "plum7-harbor-%s"),
        ("VALUE", "Xk82hQ0plum7fLw3Zp9Rt5Vb%s=="),
        ("VALUE", "Xk82hQ0plum7fLw3Zp9Rt5Vb%s"),
    ],
)
def test_rotating_it_prints_no_copy(
    real_tool, tmp_path: Path, monkeypatch, capsys, *, line: str, value: str
) -> None:
    repository = GitRepository(tmp_path / "shop")
    files = {"k8s/kustomization.yaml": KUSTOMIZATION, "k8s/pod.yaml": POD, "k8s/db.env": line}
    for age in ("old", "new"):
        repository.commit(
            {path: text.replace("VALUE", value % age) for path, text in files.items()}
        )
    monkeypatch.setenv("FORETELL_KUSTOMIZE", str(real_tool("kustomize")))
    monkeypatch.setenv("FORETELL_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.setenv("FORETELL_DATA_DIR", str(tmp_path / "data"))
    monkeypatch.chdir(repository.directory)

    run(["plan", "--local", "--no-validate", "--base", "HEAD~", "-o", "json"])
    structlog.reset_defaults()

    output = "".join(capsys.readouterr())
    assert "args" in output
    assert not re.findall(".{30}(?:plum7|harbor)", output)
