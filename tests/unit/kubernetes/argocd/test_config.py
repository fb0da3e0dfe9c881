"""The config of the agent `argo-cd`, and the sources of its Application."""

from typing import Any

import pytest

from foretell.errors import AgentRejected
from foretell.kubernetes.argocd.server.build_variables import embed_application_name
from foretell.kubernetes.argocd.server.config import CONFIG
from foretell.kubernetes.argocd.server.rest.models import Application
from foretell.kubernetes.argocd.server.sources import infer_source_type
from foretell.kubernetes.argocd.server.template import DesiredApplication
from foretell.kubernetes.argocd.spec import ApplicationSource, ApplicationSpec

VALID_CONFIG: dict[str, Any] = {
    "serverUrl": "https://argo.example.test",
    "apiKey": {"env": "TOKEN"},
    "template": {"kind": "Application", "metadata": {"name": "{{ resource.name }}"}},
}


@pytest.mark.parametrize(
    "overrides",
    [
        {},
        {"serverUrl": "{{ resource.config.argocd }}", "template": "{{ variables.application }}"},
        {"apiKey": "{{ variables.token }}", "timeout": "10m", "concurrency": 8},
        {"planProject": "plans", "caFile": "/etc/ssl/argo.pem", "apiKey": {"file": "/token"}},
        {"revision": {"repository": "shop/platform", "commit": "{{ version.tag }}"}},
    ],
)
def test_templates_may_replace_every_value(overrides: dict[str, Any]) -> None:
    assert CONFIG.find_errors({**VALID_CONFIG, **overrides}, partial=False) == []


@pytest.mark.parametrize("key", ["serverUrl", "apiKey", "template"])
def test_required_keys_may_be_missing_only_in_a_partial_config(key: str) -> None:
    config = {name: value for name, value in VALID_CONFIG.items() if name != key}
    assert [error.field for error in CONFIG.find_errors(config, partial=False)] == [key]
    assert CONFIG.find_errors(config, partial=True) == []


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("serverUrl", "argo.example.test"),
        ("serverUrl", "https://argo.example.test/?x=1"),
        ("apiKey", "a-token"),
        ("template", []),
        ("template", ""),
        ("timeout", 60),
        ("concurrency", 0),
        ("concurrency", "8"),
        ("caFile", "argo.pem"),
        ("planProject", "Plans"),
        ("serverURL", "https://argo.example.test"),
        ("revision", {"repository": "shop/platform"}),
    ],
)
def test_an_error_names_the_key_but_not_the_value(key: str, value: Any) -> None:
    errors = CONFIG.find_errors({**VALID_CONFIG, key: value}, partial=False)
    assert {error.path[0] for error in errors} == {key}
    assert not any("a-token" in error.message for error in errors)


def test_the_error_for_a_wrong_config_names_every_wrong_key() -> None:
    with pytest.raises(AgentRejected, match=r"serverUrl: .*; template: ") as caught:
        CONFIG.read({"serverUrl": "canary-1", "apiKey": "canary-2", "template": 3})
    assert "canary" not in caught.value.message


SOURCE: dict[str, Any] = {"repoURL": "https://git.example.test/a.git", "path": "app"}


def embed_name(source: dict[str, Any], type: str) -> ApplicationSource:
    spec = ApplicationSpec({"project": "shop", "source": {**SOURCE, "targetRevision": "main"}})
    application = DesiredApplication("web", "", spec, document={})
    sources = [ApplicationSource(source)]
    return embed_application_name(application, sources, [type], argocd_namespace="argocd")[0]


def make_original(**status: Any) -> Application:
    return Application.model_validate({"spec": {"source": SOURCE}, "status": status})


@pytest.mark.parametrize(
    ("source", "existing", "type"),
    [
        ({**SOURCE, "chart": "web"}, None, "Helm"),
        ({**SOURCE, "helm": {"releaseName": "web"}}, None, "Helm"),
        ({**SOURCE, "kustomize": {"version": "v5"}}, make_original(sourceType="Helm"), "Kustomize"),
        ({"repoURL": "x", "ref": "values"}, None, "Ref"),
        (SOURCE, None, None),
        (SOURCE, make_original(), None),
        (SOURCE, make_original(sourceType="Helm"), "Helm"),
        ({**SOURCE, "path": "other"}, make_original(sourceType="Helm"), None),
        ({**SOURCE, "targetRevision": "x"}, make_original(sourceTypes=["Kustomize"]), "Kustomize"),
    ],
)
def test_the_type_of_a_source_comes_from_its_fields_or_the_original(
    source: dict[str, Any], existing: Application | None, type: str | None
) -> None:
    assert infer_source_type(ApplicationSource(source), 0, existing) == type


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("$ARGOCD_APP_NAME", "web"),
        ("x-${ARGOCD_APP_NAME}-y", "x-web-y"),
        ("$ARGOCD_APP_PROJECT_NAME", "shop"),
        ("$ARGOCD_APP_NAMESPACE", "$ARGOCD_APP_NAMESPACE"),
        ("$ARGOCD_APP_NAME_X", "$ARGOCD_APP_NAME_X"),
        ("$ARGOCD_APP_REVISION", "$ARGOCD_APP_REVISION"),
        ("ARGOCD_APP_NAME", "ARGOCD_APP_NAME"),
        ("$$ARGOCD_APP_NAME", "$$ARGOCD_APP_NAME"),
        ("$$$ARGOCD_APP_NAME", "$$web"),
        ("web:$ARGOCD_APP_SOURCE_TARGET_REVISION", "web:main"),
    ],
)
def test_only_build_variables_of_the_application_are_replaced(text: str, expected: str) -> None:
    source = {**SOURCE, "targetRevision": "4a6bd27", "plugin": {"env": [{"value": text}]}}
    assert embed_name(source, "Plugin").fields["plugin"]["env"] == [{"value": expected}]


def test_variables_are_replaced_only_in_the_fields_where_argo_cd_does_it() -> None:
    text = "$ARGOCD_APP_NAME"
    source = {
        **SOURCE,
        "helm": {
            "parameters": [{"name": text, "value": text}],
            "fileParameters": [{"name": text, "path": text}],
            "valueFiles": [text],
            "valuesObject": {"a": text},
            "values": text,
            "releaseName": "r",
        },
    }
    renamed = embed_name(source, "Helm")
    assert renamed.fields["helm"] == {
        "parameters": [{"name": text, "value": "web"}],
        "fileParameters": [{"name": text, "path": "web"}],
        "valueFiles": ["web"],
        "valuesObject": {"a": text},
        "values": text,
        "releaseName": "r",
    }


@pytest.mark.parametrize("envsubst", [True, False])
def test_kustomize_annotations_are_substituted_only_on_request(envsubst: bool) -> None:
    text = "$ARGOCD_APP_NAME"
    kustomize = {
        "commonAnnotations": {"a": text},
        "commonLabels": {"b": text},
        "commonAnnotationsEnvsubst": envsubst,
    }
    source = {**SOURCE, "kustomize": kustomize}
    renamed = embed_name(source, "Kustomize")
    assert renamed.fields["kustomize"]["commonAnnotations"]["a"] == ("web" if envsubst else text)
    assert renamed.fields["kustomize"]["commonLabels"]["b"] == "web"
