"""A directory that says nothing about its content doesn't name an application."""

import pytest

from foretell.discovery.names import read_chart_name


@pytest.mark.parametrize(
    ("directory", "name"),
    [("shop/helm_deploy", "shop"), ("shop/k8s-manifests", "shop"), ("shop/helm-ui", "helm-ui")],
)
def test_a_directory_is_generic_if_all_its_words_are(directory: str, name: str) -> None:
    assert read_chart_name(directory) == name
