"""The parameters that an ApplicationSet's generators produce, and the templates that use them."""

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

from foretell.errors import AgentRejected
from foretell.kubernetes.argocd.go_templates import (
    GoTemplateJob,
    read_missing_key_option,
    uses_missing_key,
)
from foretell.kubernetes.argocd.steps import StepContext
from foretell.kubernetes.sources.fields import Fields
from foretell.text.nested import map_strings

Parameters = Mapping[str, Any]
_PLAIN_PARAMETER = re.compile(r"\{\{(.{0,500}?)\}\}", re.DOTALL)


@dataclass(frozen=True, slots=True)
class SetTemplates:
    """Renders the templates of the ApplicationSet with this `spec`."""

    spec: Fields
    context: StepContext

    @property
    def uses_go(self) -> bool:
        """Whether templates are Go templates. If not, parameters are flat: `{"a.b": "text"}`."""
        return self.spec.get_bool("goTemplate")

    def render(self, value: Any, parameters: Parameters) -> Any:
        """Return a copy with the templates in all keys and strings rendered."""
        texts: list[str] = []
        map_strings(value, texts.append, keys=True)
        templates = tuple(text for text in dict.fromkeys(texts) if "{{" in text)
        if not (templates and parameters):
            return value
        if self.uses_go:
            option = read_missing_key_option(self.spec.get_strs("goTemplateOptions"))
            results = self.context.ask(GoTemplateJob(templates, json.dumps(parameters), option))
        else:
            results = [_render_plain(template, parameters) for template in templates]
        rendered = dict(zip(templates, results, strict=True))
        return map_strings(value, lambda text: rendered.get(text, text), keys=True)

    def render_if_defined(self, template: str, parameters: Parameters) -> Any:
        """Like `render`, but return the template itself if it uses a missing parameter."""
        if self.uses_go and uses_missing_key(template, parameters):
            return template
        return self.render(template, parameters)

    def add_values(self, generator: Fields, parameters: Parameters) -> Parameters:
        """Return the parameters with the `values` of a generator, which can refer to them."""
        values = generator.get_str_map("values")
        values = dict(zip(values, self.render(list(values.values()), parameters), strict=True))
        return {**parameters, **self.arrange({"values": values} if values else {})}

    def arrange(self, parameters: Parameters) -> Parameters:
        """Return nested parameters in the form that the templates use."""
        return parameters if self.uses_go else flatten(parameters)


def _render_plain(template: str, parameters: Parameters) -> str:
    def look_up(match: re.Match[str]) -> str:
        value = parameters.get(match[1].strip())
        return value if isinstance(value, str) else match[0]

    return _PLAIN_PARAMETER.sub(look_up, template)


def flatten(parameters: Parameters) -> dict[str, str]:
    """Return each scalar as text, by its dotted path, such as `{"a.b.0": "x"}`."""
    return dict(_list_scalars(parameters, ""))


def _list_scalars(value: Any, prefix: str) -> Iterator[tuple[str, str]]:
    if isinstance(value, Mapping | list):
        for key, item in value.items() if isinstance(value, Mapping) else enumerate(value):
            yield from _list_scalars(item, f"{prefix}{key}.")
    else:
        yield prefix.removesuffix("."), _format_scalar(value)


def _format_scalar(value: Any) -> str:
    """Format a JSON value as Go's `%v` does. There, every number is a float."""
    if isinstance(value, str):
        return value
    if isinstance(value, bool | None):
        return {None: "<nil>", True: "true", False: "false"}[value]
    number = Decimal(repr(float(value))).normalize()
    if -4 <= number.adjusted() < 6:
        return f"{number:f}"
    return f"{number.scaleb(-number.adjusted()):f}e{number.adjusted():+03}"


def to_dns_name(name: str) -> str:
    """Return the name as the template function `normalize` does."""
    return re.sub(r"[^-a-z0-9.]", "-", name.lower())[:253].strip("-.")


def matches_selector(selector: Fields, labels: Mapping[str, str]) -> bool:
    """Evaluate a label selector (Kubernetes's docs, "Labels and Selectors")."""
    results = [selector.get_str_map("matchLabels").items() <= labels.items()]
    for expression in selector.get_maps("matchExpressions"):
        key, operator = expression.get_str("key"), expression.get_str("operator")
        values = expression.get_strs("values")
        if operator not in (("In", "NotIn") if values else ("Exists", "DoesNotExist")):
            raise AgentRejected(
                f"{expression.prefix}operator: expected In or NotIn with values, or Exists or "
                "DoesNotExist without"
            )
        is_found = labels.get(key) in values if values else key in labels
        results.append(is_found == (operator in ("In", "Exists")))
    return all(results)
