"""Mask the secrets of a plan. Everything that is shown or stored is made from the masked plan."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import reduce
from typing import Any, Final

from foretell.secrets.change_notes import annotate_changes
from foretell.secrets.masking import Secrets
from foretell.secrets.names import DEFAULT_NAMES, NAMING_ATTRIBUTE, SecretNames
from foretell.secrets.sensitivity import (
    SensitiveFlags,
    SpecialFlag,
    get_child_flags,
    merge_flags,
    merge_flags_across_sides,
    normalize_flags,
    parse_path_rule,
    read_schema_flags,
    remove_sensitive_keys,
    truncate_sensitive_path,
)
from foretell.terraform.plan.parse import parse_document
from foretell.terraform.plan.plan import ParsedPlan
from foretell.text.nested import get_map, get_maps

_OMITTED_SECTIONS: Final = frozenset({"provider_schemas"})
"""Left out of the masked plan: schemas take hundreds of kilobytes and contain no values."""
_POLICY_SECTIONS: Final = frozenset({"planned_values", "prior_state", "configuration"})
"""Only policies read these sections. They are the largest part of most plans."""
_CHANGE_SECTIONS: Final = (
    "resource_changes",
    "resource_drift",
    "deferred_changes",
    "output_changes",
)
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
_SCHEMA_KEY_BY_MODE: Final = {"managed": "resource_schemas", "data": "data_source_schemas"}
_NAMING_ATTRIBUTE: Final = re.compile(NAMING_ATTRIBUTE)
_SECRET_RESOURCE_TYPE: Final = re.compile(
    r"(?:^|_)(?:password|credentials?|secret(?:_v\d+|_version)?|ssm_parameter|sensitive_file|token"
    r"|(?:api|access)_key)\Z"
)
"""Matches resource types that store a secret, such as `random_password`.

Terraform's own marks aren't enough, because plans of format 0.1 mark nothing as sensitive.
"""
_SECRET_ATTRIBUTES: Final[SensitiveFlags] = dict.fromkeys(
    (
        *("binary_data", "bcrypt_hash", "content", "data", "data_json", "plaintext_value"),
        *("result", "value", "value_wo", "key", "key_string"),
    ),
    True,
)
"""The attributes in which resources of `_SECRET_RESOURCE_TYPE` store their secret."""


@dataclass(frozen=True, slots=True)
class MaskingRules:
    """What to mask in addition to the values that Terraform marks as sensitive.

    `names` decides which keys hold a secret, such as `password`. `secrets` are known secret values,
    such as tokens in the agent's configuration. `patterns` are regular expressions that match
    secrets. `paths` name secret attributes, in the form `TYPE.attribute.*.field`. `schemas` is the
    parsed output of `terraform providers schema -json`, which marks attributes as sensitive.

    `references` are those of `secrets` that policies don't see either, or None for all. They must
    not include a value that a change can choose, or it could hide that value from them (ADR 16).
    """

    names: SecretNames = DEFAULT_NAMES
    secrets: frozenset[str] = field(default=frozenset(), repr=False)
    patterns: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()
    schemas: Mapping[str, Any] | None = field(default=None, repr=False)
    references: frozenset[str] | None = field(default=None, repr=False)


DEFAULT_RULES: Final = MaskingRules()


def redact(
    plan: ParsedPlan, rules: MaskingRules = DEFAULT_RULES, *, for_policies: bool = True
) -> ParsedPlan:
    """Return the plan with all secrets masked. Masking twice changes nothing.

    The returned plan's `document` is the policy input that users see. If `for_policies` is False,
    it omits the large sections that only policies read, such as `prior_state`.
    """
    return redact_and_list_secrets(plan, rules, for_policies=for_policies)[0]


def redact_and_list_secrets(
    plan: ParsedPlan, rules: MaskingRules, *, for_policies: bool = True
) -> tuple[ParsedPlan, frozenset[str]]:
    """Return the plan with all secrets masked, and the secret values. See `redact`."""
    if plan.redacted:
        return plan, frozenset()
    flags = _SensitiveFlagsBuilder(plan.document, rules).make_plan_flags()
    secrets = _collect_document_secrets([(plan.document, flags)], rules)
    omitted = _OMITTED_SECTIONS if for_policies else _OMITTED_SECTIONS | _POLICY_SECTIONS
    document = {name: section for name, section in plan.document.items() if name not in omitted}
    masked = secrets.mask_value(document, flags)
    changes: dict[str, Any] = {
        name: _annotate_section(secrets, document[name], masked[name], flags[name])
        for name in _CHANGE_SECTIONS
        if name in document
    }
    return parse_document({**masked, **changes}, redacted=True), secrets.list_values()


def redact_references(plan: ParsedPlan, rules: MaskingRules) -> ParsedPlan:
    """Return the plan that rules read: with real values, except for `rules.references`."""
    references = rules.secrets if rules.references is None else rules.references
    if not references and _OMITTED_SECTIONS.isdisjoint(plan.document):
        return plan
    document = {name: part for name, part in plan.document.items() if name not in _OMITTED_SECTIONS}
    if references:
        document = Secrets(values=references).mask_copies(document)
    return parse_document(document)


def collect_secrets(*plans: ParsedPlan, rules: MaskingRules = DEFAULT_RULES) -> Secrets:
    """Return the secrets of the plans, to mask them in messages and logs too."""
    documents = [plan.document for plan in plans]
    return _collect_document_secrets(
        [
            (document, _SensitiveFlagsBuilder(document, rules).make_plan_flags())
            for document in documents
        ],
        rules,
    )


def _collect_document_secrets(
    documents: Sequence[tuple[dict[str, Any], dict[str, SensitiveFlags]]], rules: MaskingRules
) -> Secrets:
    """Return the secrets of plans, each given as its JSON and its tree of sensitive flags."""
    secrets = Secrets(rules.names, rules.secrets, rules.patterns)
    for document, flags in documents:
        secrets.add_object_names(_find_object_names(document, flags))
    for document, flags in documents:
        for value, value_flags in _list_change_sides(document, flags):
            secrets.collect(value, value_flags)
        secrets.collect(_omit_resource_changes(document), flags)
    return secrets


def _list_change_sides(
    document: Mapping[str, Any], flags: SensitiveFlags
) -> Iterator[tuple[Any, SensitiveFlags]]:
    """Yield (value, its sensitive flags) for `before` and `after` of each resource change."""
    all_flags = get_child_flags(flags, "resource_changes")
    for index, entry in enumerate(document.get("resource_changes") or ()):
        change_flags = get_child_flags(get_child_flags(all_flags, index), "change")
        for side in ("before", "after"):
            yield entry["change"].get(side), get_child_flags(change_flags, side)


def _omit_resource_changes(document: Mapping[str, Any]) -> dict[str, Any]:
    """Return the plan's JSON without `resource_changes` and the provider schemas.

    Also omit `planned_values` if its resources only repeat the `after` values of the changes.
    """
    after_by_address = {
        str(entry.get("address")): entry["change"].get("after")
        for entry in document.get("resource_changes") or ()
    }
    repeats_changes = all(
        resource.get("values") == after_by_address.get(str(resource.get("address")))
        for resource in list_resources(get_map(document, "planned_values", "root_module"))
    )
    omitted = {
        "resource_changes",
        *_OMITTED_SECTIONS,
        *(["planned_values"] if repeats_changes else ()),
    }
    return {name: part for name, part in document.items() if name not in omitted}


def _find_object_names(document: Mapping[str, Any], flags: SensitiveFlags) -> Iterator[Any]:
    """Yield the names of the plan's resources, so that masking can leave them readable.

    These are the names in the addresses, and attributes such as `id` that aren't sensitive.
    """
    for entry in document.get("resource_changes") or ():
        yield entry.get("name")
        if isinstance(key := entry.get("index"), str):
            # Yield `name.key`, not the bare `for_each` key, so that a password that equals the key
            # is still masked.
            yield f"{entry.get('name')}.{key}"
    for value, value_flags in _list_change_sides(document, flags):
        # The ID of a `random_string` is its result, which may be used as a password.
        if isinstance(value, dict) and "result" not in value:
            yield from _list_nonsensitive_names(value, value_flags)


def _list_nonsensitive_names(attributes: Mapping[str, Any], flags: SensitiveFlags) -> Iterator[Any]:
    """Yield a resource's names: attributes such as `id`, its `Name` tag, its Kubernetes name.

    The tag and the Kubernetes name get a prefix, as in `tags.billing`, so that a password that
    equals `billing` is still masked. Being part of a longer password doesn't make it a secret.
    """
    keys = filter(_NAMING_ATTRIBUTE.fullmatch, attributes)
    yield from (attributes[key] for key in keys if not get_child_flags(flags, key))
    name_tag = get_map(attributes, "tags").get("Name")
    if name_tag and not get_child_flags(flags, "tags"):
        yield f"tags.{name_tag}"
    for metadata in _get_list(attributes, "metadata"):
        if isinstance(metadata, dict) and not get_child_flags(flags, "metadata"):
            yield from (f"metadata.{metadata.get(key)}" for key in ("name", "namespace"))


def _annotate_section(secrets: Secrets, value: Any, masked: Any, flags: SensitiveFlags) -> Any:
    """Return `masked`, the masked copy of `value`, with a note at each secret that changes.

    Also removes the keys inside sensitive values from `after_unknown` and `replace_paths`.
    """
    if isinstance(value, list) and isinstance(masked, list):
        return [
            _annotate_section(secrets, item, masked_item, get_child_flags(flags, index))
            for index, (item, masked_item) in enumerate(zip(value, masked, strict=True))
        ]
    if not (isinstance(value, dict) and isinstance(masked, dict)):
        return masked
    if not isinstance(value.get("actions"), list):  # not a change itself, but it may contain some
        annotated = dict(masked)
        for key, masked_key in zip(value, masked, strict=True):
            if masked[masked_key] is not value[key]:
                annotated[masked_key] = _annotate_section(
                    secrets, value[key], masked[masked_key], get_child_flags(flags, key)
                )
        return annotated
    sensitive = merge_flags(get_child_flags(flags, "before"), get_child_flags(flags, "after"))
    paths = value.get("replace_paths") or ()
    return {
        **masked,
        "after": annotate_changes(
            secrets,
            value.get("before"),
            value.get("after"),
            masked_old=masked.get("before"),
            masked_new=masked.get("after"),
        ),
        "after_unknown": secrets.mask_value(
            remove_sensitive_keys(value.get("after_unknown"), sensitive), SpecialFlag.CACHEABLE
        ),
        "replace_paths": [
            secrets.mask_value(truncate_sensitive_path(path, sensitive)) for path in paths
        ],
    }


class _SensitiveFlagsBuilder:
    """Builds the sensitive flags of a plan's JSON, from Terraform's marks and the masking rules.

    The parser doesn't validate sections such as `prior_state`, so they may have any shape.
    """

    def __init__(self, document: Mapping[str, Any], rules: MaskingRules) -> None:
        self._document = document
        self._names = rules.names
        self._path_rules = [parse_path_rule(path) for path in rules.paths]
        self._schemas = rules.schemas or {}
        self._flags_by_type: dict[tuple[str, str, str], SensitiveFlags] = {}
        self._sensitive_outputs = frozenset(_find_sensitive_outputs(document))

    def make_plan_flags(self) -> dict[str, SensitiveFlags]:
        """Return a tree in the shape of the plan JSON that says which values are sensitive."""
        get = self._document.get
        configuration = get_map(self._document, "configuration", "root_module")
        secret_outputs = (
            name
            for name in get("output_changes") or ()
            if name in self._sensitive_outputs or self._names.is_secret(name)
        )
        return {
            "resource_changes": [
                self._make_change_flags(entry) for entry in get("resource_changes") or ()
            ],
            "resource_drift": [
                self._make_change_flags(entry) for entry in get("resource_drift") or ()
            ],
            "deferred_changes": [
                {
                    "reason": SpecialFlag.PUBLIC,
                    "resource_change": self._make_change_flags(entry["resource_change"]),
                }
                for entry in get("deferred_changes") or ()
            ],
            "output_changes": {name: _SENSITIVE_CHANGE for name in secret_outputs},
            "variables": {
                name: {"value": True}
                for name in _list_sensitive_names(configuration.get("variables"))
            },
            "planned_values": self._make_state_flags(get("planned_values")),
            "prior_state": {
                "values": self._make_state_flags(get_map(self._document, "prior_state", "values"))
            },
            "configuration": {"root_module": _make_configuration_flags(configuration)},
            "action_invocations": _make_action_flags(get("action_invocations")),
            "deferred_action_invocations": _make_action_flags(get("deferred_action_invocations")),
        }

    def _make_change_flags(self, entry: Mapping[str, Any]) -> SensitiveFlags:
        """Return which fields of one resource change are sensitive, and which are public."""
        change, type_flags = entry["change"], self._get_type_flags(entry)
        old_flags, new_flags = (
            normalize_flags(change.get(f"{side}_sensitive")) for side in ("before", "after")
        )
        if old_flags != new_flags:
            old_flags, new_flags = merge_flags_across_sides(
                change.get("before"), change.get("after"), old_flags, new_flags
            )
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
            self._flags_by_type[key] = reduce(merge_flags, self._find_flags(*key))
        return self._flags_by_type[key]

    def _find_flags(self, provider: str, mode: str, resource_type: str) -> Iterator[SensitiveFlags]:
        """Yield a type's sensitive attributes from its schema, built-in rules and path rules."""
        schemas = get_map(
            self._schemas, "provider_schemas", provider, _SCHEMA_KEY_BY_MODE.get(mode, "")
        )
        yield read_schema_flags(get_map(schemas, resource_type, "block"))
        yield _SECRET_ATTRIBUTES if _SECRET_RESOURCE_TYPE.search(resource_type) else None
        yield from (flags for name, flags in self._path_rules if name in (resource_type, "*"))

    def _make_state_flags(self, state: Any) -> SensitiveFlags:
        """Return which outputs and resource attributes of a state are sensitive."""
        return {
            "outputs": {name: {"value": True} for name in self._sensitive_outputs},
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
        return {**_PUBLIC_FIELDS, "values": sensitive, "sensitive_values": SpecialFlag.CACHEABLE}


def _make_configuration_flags(module: Mapping[str, Any]) -> SensitiveFlags:
    """Return the sensitive parts of a module's configuration.

    These are the defaults of sensitive variables, and the constants that are passed to them.
    """
    calls: dict[str, SensitiveFlags] = {}
    for name, call in list_child_objects(module.get("module_calls")):
        called_module = get_map(call, "module")
        arguments = _list_sensitive_names(called_module.get("variables"))
        calls[name] = {
            "expressions": {argument: {"constant_value": True} for argument in arguments},
            "module": _make_configuration_flags(called_module),
        }
    variables = _list_sensitive_names(module.get("variables"))
    return {"variables": {name: {"default": True} for name in variables}, "module_calls": calls}


def _make_action_flags(node: Any) -> SensitiveFlags:
    """Return flags for the provider actions' `config_values`, read from `config_sensitive`."""
    if isinstance(node, list):
        return [_make_action_flags(item) for item in node]
    if not isinstance(node, dict):
        return None
    field_flags = {key: _make_action_flags(value) for key, value in node.items()}
    return {**field_flags, "config_values": normalize_flags(node.get("config_sensitive"))}


def _list_sensitive_names(declarations: Any) -> list[str]:
    """Return the names of the variables or outputs that have `sensitive: true`."""
    return [
        name for name, item in list_child_objects(declarations) if item.get("sensitive") is True
    ]


def _find_sensitive_outputs(document: Mapping[str, Any]) -> Iterator[str]:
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
    items = parent.get(key) if isinstance(parent, dict) else None
    return items if isinstance(items, list) else []


def list_resources(module: Any) -> Iterator[dict[str, Any]]:
    """Yield the resources of a module in a state, with those of its child modules."""
    yield from get_maps(module, "resources")
    for child in _get_list(module, "child_modules"):
        yield from list_resources(child)


def list_child_objects(parent: Any) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield (key, value) for each field whose value is an object."""
    if isinstance(parent, dict):
        yield from ((key, value) for key, value in parent.items() if isinstance(value, dict))
