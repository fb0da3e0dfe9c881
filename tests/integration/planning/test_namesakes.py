"""A plan names the namespace of an object if another application has the same name."""

import json
from pathlib import Path

import pytest

from foretell.cli.app import run
from tests.support.git import GitRepository

pytestmark = pytest.mark.slow

APPLICATION = """\
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: NAME, namespace: argocd}
spec:
  source: {repoURL: https://github.com/acme/shop, path: apps/NAME}
  destination: {server: https://kubernetes.default.svc, namespace: NAME}
"""
FLAGS = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: flags}\ndata: {level: %s}\n"
NAMESPACES = ("billing", "payments")


@pytest.mark.parametrize(
    ("edited", "subject"),
    [(["billing"], "`billing/flags`"), (NAMESPACES, "`flags` in billing and payments")],
)
def test_a_group_names_its_namespaces(
    work_tree: GitRepository, capsys: pytest.CaptureFixture[str], edited: list[str], subject: str
) -> None:
    files = {"foretell.yaml": "discovery:\n  apps:\n    paths:\n      clusters/eu: [prod]\n"}
    for name in NAMESPACES:
        files[f"clusters/eu/{name}.yaml"] = APPLICATION.replace("NAME", name)
        files[f"apps/{name}/flags.yaml"] = FLAGS % "low"
    work_tree.commit(files)
    work_tree.git("remote", "add", "origin", "https://github.com/acme/shop")
    for name in edited:
        Path(f"apps/{name}/flags.yaml").write_text(FLAGS % "high")

    # Otherwise, an application without edits isn't rendered.
    assert run(["plan", "--local", "--all", "--base", "HEAD", "-o", "json"]) == 0

    (plan,) = json.loads(capsys.readouterr().out)["plans"]
    title = plan["changeGroups"][0]["title"]
    assert title == f"ConfigMap {subject} changes `level` from `low` to `high`"
