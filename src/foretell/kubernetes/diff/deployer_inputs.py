"""Leave out the unchanged inputs of a source that wasn't rendered.

Only a render shows which values a chart puts into a Secret. If a change edits just the `timeout` of
a HelmRelease, the chart is skipped, but the report still contains the HelmRelease with all of its
values. Any of them could be secret, and the reviewer needs none of the unchanged ones.
"""

from typing import Any, Final

from foretell.secrets.readable import is_common_value, is_public_identifier

OMITTED: Final = "(unchanged, not shown)"

_INPUT_KEYS: Final = frozenset(
    {
        *("values", "substitute", "patches", "inputs", "defaultValues"),  # Flux
        *("valuesObject", "parameters", "env", "extVars", "tlas", "elements"),  # Argo CD
        "data",  # a ConfigMap in `valuesFrom` or `substituteFrom`
    }
)


def omit_unchanged_inputs(value: Any, other: Any, *, is_input: bool = False) -> Any:
    """Return one version of an object without the input strings that the `other` version shares.

    Apply it to both versions. It omits the same strings from each, so their diff stays the same.
    """
    if isinstance(value, dict) and isinstance(other, dict):
        fields = {
            key: omit_unchanged_inputs(
                child, other.get(key), is_input=is_input or key in _INPUT_KEYS
            )
            for key, child in value.items()
        }
        if "name" in value and "value" in value:  # the name of a parameter is a key
            fields["name"] = value["name"]
        return fields

    if isinstance(value, list) and isinstance(other, list):
        # Items can move, so they're matched by content and not by position.
        return [
            omit_unchanged_inputs(item, item, is_input=is_input) if item in other else item
            for item in value
        ]

    if is_input and isinstance(value, str) and value == other:
        return value if is_common_value(value) or is_public_identifier(value) else OMITTED
    return value
