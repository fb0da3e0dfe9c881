"""Probable mistakes in an inventory are warnings with their location."""

import pytest

from foretell.inventory.load import parse_inventory
from tests.support.engine.fakes import FakeAgents

INVENTORY = """\
jobAgents: [{name: one, type: github-actions}]
environments:
  - name: staging
  - name: production
    resourceSelector: resource.metadata.stage == "production"
resources:
  - {identifier: eu-1, metadata: {stage: production}}
deployments:
  - name: Web
    jobAgentConfig: {image: "{{ version.tag }}"}
    variables: [{key: replicas, default: 1}]
"""


def list_warnings(*replacements: tuple[str, str]) -> list[str]:
    text = INVENTORY
    for old, new in replacements:
        assert old in text
        text = text.replace(old, new)
    warnings = parse_inventory({"a.yaml": text}, agents=FakeAgents()).warnings
    return [str(warning) for warning in warnings if "unsupported" not in warning.message]


def test_a_correct_inventory_has_no_warnings() -> None:
    assert list_warnings() == []


def test_an_environment_without_targets_is_a_warning() -> None:
    (warning,) = list_warnings(("resource.metadata.stage", "resource.metadata.stge"))
    assert warning == "a.yaml:4: environments[1]: no deployment has a target in this environment"


def test_a_deployment_without_targets_is_a_warning() -> None:
    (warning,) = list_warnings(("- name: Web\n", "- name: Web\n    resourceSelector: 'false'\n"))
    assert warning == "a.yaml:9: deployments[0]: has no targets: the selectors match no resource"


def test_a_selector_that_fails_on_a_resource_is_a_warning() -> None:
    selector = "    resourceSelector: resource.metadata.stage > 3\n"
    (warning,) = list_warnings(("- name: Web\n", f"- name: Web\n{selector}"))
    assert warning.startswith(
        "a.yaml:9: deployments[0]: plans will fail: selector 'resource.metadata.stage > 3': "
    )


POLICY = """\
policies:
  - name: guard
    selector: environment.name == "production"
    rules: [{planValidationOpa: {name: one, rego: "package one"}}]
deployments:
"""


@pytest.mark.parametrize(
    ("selector", "is_unused"),
    [
        ('environment.name == "production"', False),
        ('environment.name == "prodution"', True),
        ('resource.metadata.tier != "test"', False),
        ('jobAgent.type == "other"', True),
    ],
)
def test_a_policy_without_targets_is_a_warning(selector: str, is_unused: bool) -> None:
    policy = POLICY.replace('environment.name == "production"', selector)
    warnings = list_warnings(("deployments:\n", policy))
    assert len(warnings) == is_unused
    assert all("policies[0].selector: matches no target" in warning for warning in warnings)


@pytest.mark.parametrize(
    ("template", "message"),
    [
        ("version.tga", "version has no key 'tga'; available: config, metadata, name, tag"),
        ("variables.replica", "variables has no key 'replica'; available: replicas"),
        ("resource.nmae", "resource has no key 'nmae'"),
    ],
)
def test_a_template_with_an_unknown_key_is_a_warning(template: str, message: str) -> None:
    (warning,) = list_warnings(("version.tag", template))
    assert warning.startswith(
        f"a.yaml:10: deployments[0].jobAgentConfig.image: template: {message}"
    )


@pytest.mark.parametrize(
    "template",
    [
        "variables.other | default('x')",
        "variables.other if variables.other is defined else ''",
        "variables.get('other', 'x')",
        "resource.metadata.anything",
        "version.config.anything",
        "release.version.tag",
    ],
)
def test_a_template_that_handles_missing_keys_has_no_warning(template: str) -> None:
    assert list_warnings(("version.tag", template)) == []


def test_a_policy_that_selects_only_an_application_is_a_warning() -> None:
    policy = POLICY.replace('environment.name == "production"', 'resource.name == "db"')
    resource = "resources:\n  - {identifier: db, metadata: {stage: production, %s: eu-1}}\n"
    for key, is_unused in (("other", False), ("foretell/part-of", True)):
        warnings = list_warnings(("deployments:\n", policy), ("resources:\n", resource % key))
        assert any("policies[0].selector" in warning for warning in warnings) is is_unused


@pytest.mark.parametrize(("parent", "count"), [("eu-1", 0), ("typo", 1), ("db", 1)])
def test_part_of_must_name_a_top_level_resource(parent: str, count: int) -> None:
    resource = "resources:\n  - {identifier: db, metadata: {foretell/part-of: %s}}\n"
    warnings = list_warnings(("resources:\n", resource % parent))
    assert sum("has that label too" in warning for warning in warnings) == count
