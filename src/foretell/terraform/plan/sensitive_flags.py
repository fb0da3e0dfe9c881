"""Determine which parts of a plan's JSON are sensitive, for `redaction.py` to mask.

The result is a tree of *flags* in the shape of the JSON, in which True marks a sensitive value.
`secrets/sensitivity.py` defines the format. For a change of a `random_password`, it includes:

    {"resource_changes": [{"change": {"before": {"result": True}, "after": {"result": True}}}]}

An attribute is sensitive if any of these marks it: the plan itself, the provider's schema, the
built-in list of resource types that store a secret, or a configured path.

A plan repeats its values in several sections, such as `prior_state` and `planned_values`, and each
of them needs flags. A value without a flag is masked only if its name or format looks secret, or if
it is a copy of a known secret.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import reduce
from typing import Any, Final

from foretell.secrets.names import SecretNames
from foretell.secrets.sensitivity import (
    RecordFlags,
    SensitiveFlags,
    SpecialFlag,
    merge_flags,
    merge_flags_across_sides,
    normalize_flags,
    parse_path_rule,
    read_schema_flags,
)
from foretell.terraform.plan.origins import flag_strings
from foretell.terraform.plan.plan import list_child_objects
from foretell.text.nested import get_map

_SENSITIVE_CHANGE: Final[SensitiveFlags] = {"before": True, "after": True}
_PUBLIC_FIELDS: Final = {
    **dict.fromkeys(("action_reason", "mode", "provider_name", "type"), SpecialFlag.PUBLIC),
    **dict.fromkeys(("address", "module_address", "previous_address"), SpecialFlag.ADDRESS),
}
"""Flags for the fields that identify a change.

Of these, only an address can contain a secret: in its `for_each` key.
"""
_CACHEABLE_FIELDS: Final = dict.fromkeys(
    ("after_unknown", "before_sensitive", "after_sensitive"), SpecialFlag.CACHEABLE
)
"""These fields are equal for many resources, so each distinct value is masked only once."""
_SCHEMA_KEY_BY_MODE: Final = {"managed": "resource_schemas", "data": "data_source_schemas"}
_SECRET_RESOURCE_TYPE: Final = re.compile(
    r"(?:^|_)(?:password|credentials?|secret(?:_v\d+|_version)?|ssm_parameter|sensitive_file|token"
    r"|(?:api|access)_key)\Z"
)
_SECRET_ATTRIBUTES: Final[SensitiveFlags] = dict.fromkeys(
    (
        *("binary_data", "bcrypt_hash", "content", "data", "data_json", "plaintext_value"),
        *("result", "value", "value_wo", "key", "key_string"),
    ),
    True,
)
"""The attributes that hold the secret, in the resource types for which `_stores_secret` is true."""


class PlanFlagsBuilder:
    """Builds the flags for the JSON of one parsed plan.

    The parser validates the sections with changes. Others, such as `prior_state`, may have any
    shape. `redaction.MaskingRules` describes the arguments. A value that equals one of `strings`
    is sensitive too.
    """

    def __init__(
        self,
        document: Mapping[str, Any],
        *,
        names: SecretNames,
        paths: Sequence[str],
        schemas: Mapping[str, Any] | None,
        strings: Collection[str],
    ) -> None:
        self._document = document
        self._names = names
        self._path_rules = [parse_path_rule(path) for path in paths]
        self._schemas = schemas or {}
        self._flags_by_type: dict[tuple[str, str, str], SensitiveFlags] = {}
        self._sensitive_outputs = frozenset(_find_sensitive_outputs(document))
        self._strings = strings

    def make_plan_flags(self) -> dict[str, SensitiveFlags]:
        """Return the flags for each section of the plan."""
        document = self._document
        root_module = get_map(document, "configuration", "root_module")
        sensitive_variables = _list_sensitive_names(root_module.get("variables"))
        prior_values = get_map(document, "prior_state", "values")

        return {
            "resource_changes": self._make_change_list_flags("resource_changes"),
            "resource_drift": self._make_change_list_flags("resource_drift"),
            "deferred_changes": self._make_deferred_flags(),
            "output_changes": self._make_output_flags(),
            "variables": merge_flags(
                {name: {"value": True} for name in sensitive_variables},
                self._flag(document.get("variables")),
            ),
            "planned_values": self._make_state_flags(document.get("planned_values")),
            "prior_state": {"values": self._make_state_flags(prior_values)},
            "configuration": {
                "provider_config": RecordFlags(),
                "root_module": _make_configuration_flags(root_module),
            },
            "action_invocations": _make_action_flags(document.get("action_invocations")),
            "deferred_action_invocations": _make_action_flags(
                document.get("deferred_action_invocations")
            ),
        }

    def _make_change_list_flags(self, section: str) -> SensitiveFlags:
        return [self._make_change_flags(entry) for entry in self._document.get(section) or ()]

    def _make_deferred_flags(self) -> SensitiveFlags:
        return [
            {
                "reason": SpecialFlag.PUBLIC,
                "resource_change": self._make_change_flags(entry["resource_change"]),
            }
            for entry in self._document.get("deferred_changes") or ()
        ]

    def _make_output_flags(self) -> SensitiveFlags:
        flags = RecordFlags()
        for name, change in get_map(self._document, "output_changes").items():
            if name in self._sensitive_outputs or self._names.is_secret(name):
                flags[name] = _SENSITIVE_CHANGE
            elif sides := self._flag({side: change.get(side) for side in ("before", "after")}):
                flags[name] = sides
        return flags

    def _flag(self, value: Any) -> SensitiveFlags:
        return flag_strings(value, self._strings)

    def _make_change_flags(self, entry: Mapping[str, Any]) -> SensitiveFlags:
        """Return which fields of one resource change are sensitive, and which are public."""
        change = entry["change"]
        old_flags = normalize_flags(change.get("before_sensitive"))
        new_flags = normalize_flags(change.get("after_sensitive"))
        # If a value is marked on only one side, the other side would reveal it.
        if old_flags != new_flags:
            old_flags, new_flags = merge_flags_across_sides(
                change.get("before"), change.get("after"), old_flags, new_flags
            )

        old_flags = merge_flags(old_flags, self._flag(change.get("before")))
        new_flags = merge_flags(new_flags, self._flag(change.get("after")))
        type_flags = self._get_type_flags(entry)
        change_flags = {
            "before": merge_flags(old_flags, type_flags),
            "after": merge_flags(new_flags, type_flags),
            "actions": SpecialFlag.PUBLIC,
        }
        return {**_PUBLIC_FIELDS, "change": {**change_flags, **_CACHEABLE_FIELDS}}

    def _get_type_flags(self, entry: Mapping[str, Any]) -> SensitiveFlags:
        """Return which attributes are sensitive for every resource of the entry's type. Cached."""
        key = str(entry.get("provider_name")), str(entry.get("mode")), str(entry.get("type"))
        if key not in self._flags_by_type:
            self._flags_by_type[key] = reduce(merge_flags, self._list_type_flags(*key))
        return self._flags_by_type[key]

    def _list_type_flags(
        self, provider: str, mode: str, resource_type: str
    ) -> Iterator[SensitiveFlags]:
        """Yield a type's sensitive attributes from its schema, built-in rules and path rules."""
        schemas = get_map(
            self._schemas, "provider_schemas", provider, _SCHEMA_KEY_BY_MODE.get(mode, "")
        )
        yield read_schema_flags(get_map(schemas, resource_type, "block"))

        yield _SECRET_ATTRIBUTES if _stores_secret(resource_type) else None

        for rule_type, flags in self._path_rules:
            if rule_type in (resource_type, "*"):
                yield flags

    def _make_state_flags(self, state: Any) -> SensitiveFlags:
        """Return which outputs and resource attributes of a state are sensitive."""
        outputs = get_map(state, "outputs")
        names = {name for name in outputs if self._flag(get_map(outputs, name).get("value"))}
        return {
            "outputs": {name: {"value": True} for name in names | self._sensitive_outputs},
            "root_module": self._make_module_flags(get_map(state, "root_module")),
        }

    def _make_module_flags(self, module: Any) -> SensitiveFlags:
        """Return which resource attributes of a module and its child modules are sensitive."""
        return {
            "resources": [
                self._make_resource_flags(resource) for resource in _get_list(module, "resources")
            ],
            "child_modules": [
                self._make_module_flags(child) for child in _get_list(module, "child_modules")
            ],
        }

    def _make_resource_flags(self, resource: Any) -> SensitiveFlags:
        """Return which fields of a resource in a state are sensitive, and which are public."""
        if not isinstance(resource, dict):
            return None
        sensitive = merge_flags(
            normalize_flags(resource.get("sensitive_values")), self._get_type_flags(resource)
        )
        sensitive = merge_flags(sensitive, self._flag(resource.get("values")))
        return RecordFlags(_PUBLIC_FIELDS, values=sensitive, sensitive_values=SpecialFlag.CACHEABLE)


def _stores_secret(resource_type: str) -> bool:
    """Return whether the name of a resource type shows that it stores a secret.

    Terraform's own marks aren't enough, because plans of format 0.1 mark nothing as sensitive.

    >>> _stores_secret("random_password"), _stores_secret("kubernetes_secret_v1")
    (True, True)
    >>> _stores_secret("aws_iam_account_password_policy"), _stores_secret("aws_kms_key")
    (False, False)
    """
    return _SECRET_RESOURCE_TYPE.search(resource_type) is not None


def _make_configuration_flags(module: Mapping[str, Any]) -> SensitiveFlags:
    """Return the sensitive parts of a module's configuration.

    These are the defaults of sensitive variables, the constants that are passed to them, and the
    constants of sensitive outputs.
    """
    calls = RecordFlags()
    for name, call in list_child_objects(module.get("module_calls")):
        called_module = get_map(call, "module")
        arguments = _list_sensitive_names(called_module.get("variables"))
        calls[name] = {
            "expressions": {argument: {"constant_value": True} for argument in arguments},
            "module": _make_configuration_flags(called_module),
        }
    variables = _list_sensitive_names(module.get("variables"))
    outputs: dict[str, SensitiveFlags] = {"*": {"depends_on": SpecialFlag.PUBLIC}}
    for name in _list_sensitive_names(module.get("outputs")):
        outputs[name] = {"depends_on": SpecialFlag.PUBLIC, "expression": {"constant_value": True}}
    return {
        "variables": {name: {"default": True} for name in variables},
        "module_calls": calls,
        "outputs": outputs,
    }


def _make_action_flags(node: Any) -> SensitiveFlags:
    """Return flags for the provider actions' `config_values`, read from `config_sensitive`."""
    if isinstance(node, list):
        return [_make_action_flags(child) for child in node]
    if not isinstance(node, dict):
        return None
    field_flags = {key: _make_action_flags(value) for key, value in node.items()}
    return {**field_flags, "config_values": normalize_flags(node.get("config_sensitive"))}


def _list_sensitive_names(declarations: Any) -> list[str]:
    """Return the names of the variables or outputs that are sensitive or ephemeral."""
    return [
        name
        for name, declaration in list_child_objects(declarations)
        if declaration.get("sensitive") is True or declaration.get("ephemeral") is True
    ]


def _find_sensitive_outputs(document: Mapping[str, Any]) -> Iterator[str]:
    """Yield the names of the outputs that any section of the plan marks as sensitive."""
    for name, change in list_child_objects(document.get("output_changes")):
        if change.get("before_sensitive") or change.get("after_sensitive"):
            yield name
    for path in (
        ("planned_values", "outputs"),
        ("prior_state", "values", "outputs"),
        ("configuration", "root_module", "outputs"),
    ):
        yield from _list_sensitive_names(get_map(document, *path))


def _get_list(parent: Any, key: str) -> list[Any]:
    """Return the list under `key`, or []. Keep items of any type, so that the flags line up."""
    items = parent.get(key) if isinstance(parent, dict) else None
    return items if isinstance(items, list) else []
