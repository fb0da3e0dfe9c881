"""Combine the values of a HelmRelease. Source: Flux's docs, "HelmRelease", "Values"."""

import re
from copy import deepcopy
from dataclasses import dataclass, field, replace
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.flux.data import ENCRYPTED, ObjectData, read_data
from foretell.kubernetes.flux.references import ReferenceResolver
from foretell.kubernetes.helm.values import check_value_count, merge_values
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.set_values import escape_value, set_values
from foretell.kubernetes.sources.specs import Placeholder, find_placeholders
from foretell.model.digest import digest
from foretell.reasons import Reason


@dataclass(slots=True)
class ReleaseValues:
    """The values of a HelmRelease. `absent` are the referenced objects that aren't in git."""

    values: dict[str, Any] = field(default_factory=dict, repr=False)
    placeholders: list[Placeholder] = field(default_factory=list)
    absent: list[ObjectData] = field(default_factory=list)
    problems: list[RenderProblem] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)

    @classmethod
    def read(cls, spec: Fields, resolver: ReferenceResolver) -> "ReleaseValues":
        """Merge `valuesFrom` and `values`, with a placeholder for each value from a Secret."""
        result, inline = cls(), deepcopy(dict(spec.get_map("values").value))
        for reference in spec.get_maps("valuesFrom"):
            result._add(reference, read_data(reference, resolver), inline)
            check_value_count(result.values, "spec.valuesFrom")
        result.values = merge_values(result.values, inline)
        return result

    def _add(self, reference: Fields, data: ObjectData, inline: dict[str, Any]) -> None:
        key, path = reference.get_str("valuesKey") or "values.yaml", reference.get_str("targetPath")
        text, is_optional = data.entries.get(key), reference.get_bool("optional")
        if not data.is_in_git:
            self.absent.append(data)
        if is_optional and not data.is_in_git:
            self.notes.append(data.describe_absence())
            self.placeholders.append(Placeholder("", data.source, is_defined=True))
        elif text is None and data.is_complete:
            if not is_optional:
                raise AgentRejected(
                    f"could not resolve chart values reference {data.source} with key '{key}': "
                    "key not found"
                )
        elif path:
            # As in Flux, the merged values share nested maps with `inline`, so the assignment
            # overrides those. An inline value at the top level still wins.
            self.values = merge_values(self.values, inline)
            self._assign(reference, data, text)
        elif text is None or text.startswith(ENCRYPTED):
            reason = "Foretell can't read it" if data.is_in_git else "no planned file defines it"
            message = f"it takes values from {data.source}, and {reason}"
            if reference.get_str("kind") != "Secret":  # it may have all of the configuration
                raise NotRenderable(message, Reason.HIDDEN_VALUE)
            problem = RenderProblem(
                message, Reason.HIDDEN_VALUE, lacks_objects=False, has_placeholder=True
            )
            self.problems.append(
                replace(problem, fingerprint=digest("values", key, text, data.version))
            )
            self.placeholders.append(Placeholder("", data.source, is_defined=True))
        else:
            self.placeholders += find_placeholders(data.placeholders, text)
            values = dict(Fields.parse(text, f"{key} of {data.source}").value)
            values.pop("sops", None)
            hidden = self._hide(values, data, "") if data.is_secret else values
            self.values = merge_values(self.values, hidden)

    def _assign(self, reference: Fields, data: ObjectData, text: str | None) -> None:
        path, is_string = reference.get_str("targetPath"), reference.get_bool("literal")
        if text is None:
            self.placeholders.append(data.hide_other(text := _name_placeholder(path)))
        elif text.startswith(ENCRYPTED) or (data.is_secret and text not in ("true", "false", "")):
            self.placeholders.append(data.hide(_name_placeholder(path), text))
            text = _name_placeholder(path)
        elif inherited := find_placeholders(data.placeholders, text):
            self.placeholders += inherited
            text = escape_value(text)
        elif is_string:
            text = escape_value(text)
        elif text.startswith(("'", '"')) and text.endswith(text[0]):
            text, is_string = text.strip("'\""), True
        source = f"{reference.prefix}targetPath with its value"
        set_values(self.values, f"{path}={text}", source, force_string=is_string)

    def _hide(self, value: Any, data: ObjectData, path: str) -> Any:
        """Return values with placeholders. Booleans stay: a placeholder would count as true."""
        if isinstance(value, dict):
            return {key: self._hide(item, data, f"{path}.{key}") for key, item in value.items()}
        if isinstance(value, list):
            return [self._hide(item, data, f"{path}.{index}") for index, item in enumerate(value)]
        if isinstance(value, bool) or value in (None, ""):
            return value
        if str(value).startswith(ENCRYPTED) and str(value).endswith("type:bool]"):
            raise NotRenderable(
                f"it takes an encrypted boolean from {data.source}", Reason.HIDDEN_VALUE
            )
        self.placeholders.append(data.hide(_name_placeholder(path), value))
        return _name_placeholder(path)


def _name_placeholder(path: str) -> str:
    """Return text that is valid wherever a chart may print it: in YAML, a name or a URL."""
    return "-".join(["placeholder-for", *re.findall(r"[a-z0-9]+", path.lower())])
