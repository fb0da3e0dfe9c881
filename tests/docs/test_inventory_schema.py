"""The JSON Schema accepts all example inventories, finds mistakes, and explains every key."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import jsonschema_rs
import pytest
import yaml

from foretell.cli.shared.editor_schema import format_schema
from foretell.inventory.load.schema import DiscoveryModel
from tests.support.paths import ROOT

INVENTORY_KEY = re.compile(r"(?m)^(jobAgents|deployments|policies|discovery|checks|maskNames):")
AGENT = "jobAgents: [{name: a, type: %s, config: %s}]"


@pytest.fixture(scope="module")
def schema() -> Any:
    return json.loads(format_schema())


@pytest.fixture(scope="module")
def validator(schema: Any) -> jsonschema_rs.Draft7Validator:
    assert jsonschema_rs.meta.is_valid(schema)
    return jsonschema_rs.Draft7Validator(schema)


def test_all_examples_are_valid(validator: Any, documents: dict[Path, str]) -> None:
    texts = [
        block
        for text in documents.values()
        for block in re.findall(r"```yaml\n(.*?)```", text, re.DOTALL)
    ]
    texts += (
        path.read_text() for name in ("src", "examples") for path in (ROOT / name).rglob("*.yaml")
    )
    examples = list(filter(INVENTORY_KEY.search, texts))
    assert len(examples) > 15
    for example in examples:
        assert list(validator.iter_errors(yaml.safe_load(example))) == [], example


def test_all_discovery_settings_load(documents: dict[Path, str]) -> None:
    """The model has rules that the JSON Schema lacks, such as those for a chart's URL."""
    blocks = [
        block
        for text in documents.values()
        for block in re.findall(r"```yaml\n(.*?)```", text, re.DOTALL)
        if re.search(r"(?m)^discovery:", block)
    ]
    assert len(blocks) > 10
    for block in blocks:
        DiscoveryModel.model_validate(yaml.safe_load(block)["discovery"])


@pytest.mark.parametrize(
    ("text", "right", "wrong"),
    [
        ("%s: []", "deployments", "deploymnts"),
        ("deployments: [{%s: web}]", "name", "slug"),
        ("deployments: [{name: a, plan: {timeout: %s}}]", "1h30m", "5 minutes"),
        ("deployments: [{name: a, jobAgentConfig: {%s: web}}]", "releaseName", "release"),
        ("discovery: {overrides: {a: {jobAgentConfig: {env: %s}}}}", "[TOKEN]", "TOKEN"),
        ("checks: {%s: off}", "restart", "restarts"),
        ("checks: {restart: %s}", "note", "notes"),
        (AGENT % ("%s", "{}"), "helm", "hlem"),
        (AGENT % ("%s", "{chart: web}"), "helm", "kustomize"),
        (AGENT % ("helm", "{kubeVersion: %s}"), "'1.30'", "1.30"),
        (AGENT % ("kustomize", "{follow: %s}"), "'{{ variables.follow }}'", "maybe"),
        (AGENT % ("kustomize", "{allowedSources: [{%s: URL}]}"), "env", "variable"),
        (AGENT % ("argo-cd", "{apiKey: %s}"), "{env: TOKEN}", "plain-text"),
        (AGENT % ("terraform", "{repository: {token: %s}}"), "{file: /token}", "plain-text"),
        (
            f"{AGENT % ('%s', '{}')}\ndeployments: [{{name: a, jobAgentConfig: {{workflow: 1}}}}]",
            "github-actions",
            "helm",
        ),
    ],
)
def test_a_mistake_is_found(validator: Any, text: str, right: str, wrong: str) -> None:
    validator.validate(yaml.safe_load(text % right))
    assert not validator.is_valid(yaml.safe_load(text % wrong))


def list_undescribed_keys(schema: Any) -> Iterator[str]:
    if isinstance(schema, dict) and schema.get("additionalProperties") is False:
        for key, value in schema["properties"].items():
            if "description" not in value and False not in value.get("enum", ()):  # not a check
                yield key
    if isinstance(schema, dict | list):
        for child in schema.values() if isinstance(schema, dict) else schema:
            yield from list_undescribed_keys(child)


def test_every_key_has_a_description(schema: Any) -> None:
    assert list(list_undescribed_keys(schema)) == [], "add a docstring below each model's field"
