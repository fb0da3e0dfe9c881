"""The templates of ApplicationSets and ResourceSets keep their literals when rewritten for Helm."""

import json

import pytest

from foretell.errors import AgentRejected
from foretell.kubernetes.argocd.application_sets.go_template_rewriter import rewrite_template
from foretell.kubernetes.flux.resource_sets import make_template_values
from foretell.kubernetes.sources.specs import ResourceSet


@pytest.mark.parametrize(
    "template", ["{{ .a", "{{ .a }-{{ .b }}", r"{{ f \"a\" }}", '{{ list "\n" (lookup) " "\n}}']
)
def test_an_application_set_with_an_unclosed_action_or_string_is_rejected(template: str) -> None:
    with pytest.raises(AgentRejected, match="unclosed action"):
        rewrite_template(template, missing_key="zero")


@pytest.mark.parametrize("body", ["/* a >> b */", '- /* 5" */ -', "'\"'"])
def test_a_resource_set_keeps_comments_and_characters(body: str) -> None:
    values = make_template_values(ResourceSet((f"<<{body}>>",), ({},)))
    (template,) = json.loads(values["input"])["templates"]
    assert template.endswith("{{" + body + "}}")
