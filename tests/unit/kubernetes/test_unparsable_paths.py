"""The paths that a deployer names, if it isn't valid YAML."""

import pytest

from foretell.kubernetes.source_agents.walk.unparsable_deployers import search_paths

IF = "  {{- if .enabled }}\n  suspend: true\n  {{- end }}\n"
APPLICATION_SET = f"""\
apiVersion: argoproj.io/v1alpha1
metadata: {{name: broken}}
kind: ApplicationSet
spec:
{IF}  template:
    spec:
      source:
        repoURL: https://github.example.com/acme/shop.git
        path: charts/shop
"""


@pytest.mark.parametrize(
    ("source", "paths"),
    [
        ("path: charts/shop", ["charts/shop"]),
        ("path: other # path: charts/shop", ["other"]),
        ("chart: charts", []),
        ("path: other\n        helm:\n          valueFiles: [$values/a.yaml]", ["other", "a.yaml"]),
    ],
    ids=["path", "comment", "remote chart", "values"],
)
def test_a_source_names_its_paths(source: str, paths: list[str]) -> None:
    assert search_paths(APPLICATION_SET.replace("path: charts/shop", source)) == paths


def test_an_element_can_supply_a_computed_path() -> None:
    text = APPLICATION_SET.replace("charts/shop", "'{{ .dir }}'")
    text += "  generators: [{list: {elements: [{dir: charts/shop}]}}]\n"

    assert "charts/shop" in search_paths(text)


def test_a_release_names_its_chart_in_git() -> None:
    text = (
        f"apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nspec:\n{IF}"
        "  chart:\n    spec:\n      chart: ./charts/shop\n"
        "      sourceRef: {kind: GitRepository, name: flux-system}\n"
    )

    assert search_paths(text) == ["charts/shop"]
