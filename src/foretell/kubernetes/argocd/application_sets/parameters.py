"""Fill the parameters from an ApplicationSet's generators into its templates.

The shape of the parameters depends on the template syntax:

                        Template               Parameters
    plain (default)     {{path.basename}}      {"path.basename": "web"}
    goTemplate: true    {{.path.basename}}     {"path": {"basename": "web"}}

Mirrors `RenderTemplateParams` and `Replace` in applicationset/utils/utils.go (Argo CD 3.5.13).
"""

import json
import re
from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Any

from foretell.errors import AgentRejected
from foretell.frozen import Frozen
from foretell.kubernetes.argocd.application_sets.go_template_rewriter import uses_missing_key
from foretell.kubernetes.argocd.application_sets.go_templates import read_missing_key_option
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.specs import GoTemplateJob
from foretell.kubernetes.sources.steps import StepContext
from foretell.text.nested import map_strings

Parameters = Mapping[str, Any]
_PLAIN_PARAMETER = re.compile(r"\{\{(.{0,500}?)\}\}", re.DOTALL)
_MAX_DNS_NAME_LENGTH = 253
_POSITIONAL_EXPONENTS = range(-4, 6)
"""Go's `%v` uses scientific notation for a float with any other decimal exponent."""


class SetTemplates(Frozen):
    """Renders the templates of the ApplicationSet with this `spec`."""

    spec: Fields
    context: StepContext

    @property
    def uses_go(self) -> bool:
        """Whether the templates are Go templates, and not plain ones."""
        return self.spec.get_bool("goTemplate")

    def render(self, value: Any, parameters: Parameters) -> Any:
        """Render the templates in all keys and strings. May return `value` itself if unchanged."""
        # Collect all templates first, so that one helm run can evaluate them.
        texts: list[str] = []
        map_strings(value, texts.append, keys=True)
        templates = tuple(text for text in dict.fromkeys(texts) if "{{" in text)
        # Without any parameters, Argo CD leaves the templates unrendered.
        if not templates or not parameters:
            return value

        if self.uses_go:
            option = read_missing_key_option(self.spec.get_strs("goTemplateOptions"))
            results = self.context.require(GoTemplateJob(templates, json.dumps(parameters), option))
        else:
            results = [_render_plain(template, parameters) for template in templates]

        rendered = dict(zip(templates, results, strict=True))
        return map_strings(value, lambda text: rendered.get(text, text), keys=True)

    def render_if_defined(self, template: str, parameters: Parameters) -> Any:
        """Like `render`, but leave a Go template unrendered if it uses a missing parameter."""
        if self.uses_go and uses_missing_key(template, parameters):
            return template
        return self.render(template, parameters)

    def add_values(self, generator: Fields, parameters: Parameters) -> Parameters:
        """Return the parameters with the `values` of a generator, which can refer to them."""
        values = generator.get_str_map("values")
        texts = self.render(list(values.values()), parameters)  # the keys aren't templates
        added = {"values": dict(zip(values, texts, strict=True))} if values else {}
        return {**parameters, **self.flatten_if_plain(added)}

    def flatten_if_plain(self, parameters: Parameters) -> Parameters:
        """Convert nested parameters to the shape for this ApplicationSet's template syntax."""
        return parameters if self.uses_go else flatten(parameters)


def _render_plain(template: str, parameters: Parameters) -> str:
    """Replace each `{{name}}`, unless that parameter is missing or isn't a string."""

    def look_up(match: re.Match[str]) -> str:
        value = parameters.get(match[1].strip())
        return value if isinstance(value, str) else match[0]

    return _PLAIN_PARAMETER.sub(look_up, template)


def flatten(parameters: Parameters) -> dict[str, str]:
    """Return each scalar as text, by its dotted path.

    >>> flatten({"db": {"ports": [5432], "rows": 2500000, "user": None}})
    {'db.ports.0': '5432', 'db.rows': '2.5e+06', 'db.user': '<nil>'}
    """
    return dict(_list_scalars(parameters, ""))


def _list_scalars(value: Any, prefix: str) -> Iterator[tuple[str, str]]:
    if isinstance(value, Mapping | list):
        children = value.items() if isinstance(value, Mapping) else enumerate(value)
        for key, child in children:
            yield from _list_scalars(child, f"{prefix}{key}.")
    else:
        yield prefix.removesuffix("."), _format_scalar(value)


def _format_scalar(value: Any) -> str:
    """Format a JSON value as Go's `%v` does. There, every number is a float."""
    if isinstance(value, str):
        return value
    if isinstance(value, bool | None):
        return {None: "<nil>", True: "true", False: "false"}[value]

    number = Decimal(repr(float(value))).normalize()
    exponent = number.adjusted()
    if exponent in _POSITIONAL_EXPONENTS:
        return f"{number:f}"
    return f"{number.scaleb(-exponent):f}e{exponent:+03}"


def to_dns_name(name: str) -> str:
    """Normalize a name like `SanitizeName` in applicationset/utils/template_functions.go."""
    return re.sub(r"[^-a-z0-9.]", "-", name.lower())[:_MAX_DNS_NAME_LENGTH].strip("-.")


def matches_selector(selector: Fields, labels: Mapping[str, str]) -> bool:
    """Evaluate a Kubernetes label selector. Reject an invalid expression even after a mismatch."""
    results = [selector.get_str_map("matchLabels").items() <= labels.items()]
    for expression in selector.get_maps("matchExpressions"):
        key = expression.get_str("key")
        operator = expression.get_str("operator")
        values = expression.get_strs("values")

        match operator:
            case "In" if values:
                results.append(labels.get(key) in values)
            case "NotIn" if values:
                results.append(labels.get(key) not in values)
            case "Exists" if not values:
                results.append(key in labels)
            case "DoesNotExist" if not values:
                results.append(key not in labels)
            case _:
                raise AgentRejected(
                    f"{expression.prefix}operator: expected In or NotIn with values, or Exists or "
                    "DoesNotExist without"
                )
    return all(results)
