"""Mask the secrets of a plan. Everything that is shown or stored is made from the masked plan.

The JSON of a plan has every secret in plain text. Terraform marks some of them as sensitive, but
not their copies, such as a password inside another resource's connection string. So `redact` takes
four steps:

1. Build *flags*: a tree in the shape of the JSON that marks the sensitive parts. See
   `sensitive_flags.py`.
2. Collect the secret values from the whole plan, including the sections that aren't shown. This
   must finish before masking starts, because a copy can come before its marked original.
3. Mask the secrets and their copies.
4. Add a note to each secret that changes. Otherwise, its masked old and new values would be equal.

Some parts may hold secrets that nothing marks, and no report shows them. They are hidden as a
whole. That happens after step 3, so that their harmless values stay readable elsewhere.

The input plan is never modified, because the plan hash and the policy rules need its real values.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any, Final

from foretell.frozen import Frozen, NoRepr, replace
from foretell.secrets.change_notes import annotate_changes
from foretell.secrets.masking import MASKED_VALUE, Secrets
from foretell.secrets.names import DEFAULT_NAMES, NAMING_ATTRIBUTE, SecretNames
from foretell.secrets.randomness import find_tokens
from foretell.secrets.readable import looks_non_secret
from foretell.secrets.rotation import find_rotated_secrets, may_be_secret
from foretell.secrets.sensitivity import (
    SensitiveFlags,
    SpecialFlag,
    get_child_flags,
    merge_flags,
    remove_sensitive_keys,
    truncate_sensitive_path,
)
from foretell.terraform.plan.origins import NO_ORIGINS, SecretOrigins, find_old_strings
from foretell.terraform.plan.parse import parse_document
from foretell.terraform.plan.plan import REMOTE_STATE, ParsedPlan, list_resources
from foretell.terraform.plan.sensitive_flags import PlanFlagsBuilder
from foretell.terraform.plan.unmarked import (
    find_possible_credentials,
    find_removed_secrets,
    list_remote_states,
)
from foretell.text.nested import (
    MISSING,
    FieldPath,
    find_by_name,
    find_scalars,
    find_strings,
    get_at,
    get_map,
    get_maps,
    replace_at,
)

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
_NAMING_ATTRIBUTE: Final = re.compile(NAMING_ATTRIBUTE)


class MaskingRules(Frozen):
    """What to mask in addition to the values that Terraform marks as sensitive.

    Attributes:
        names: Decides which keys hold a secret, such as `password`.
        secrets: Known secret values, such as tokens in the agent's configuration. The
            credentials inside them, and the old values that they replace, are masked too.
        patterns: Regular expressions that match secrets.
        paths: Secret attributes, in the form `TYPE.attribute.*.field`.
        schemas: The parsed output of `terraform providers schema -json`, which marks attributes as
            sensitive.
        references: The `secrets` that are hidden even from policy rules, such as those that the
            inventory's secret references resolve to. None means all of `secrets`. Never include a
            value that the author of a change can choose: they could hide `cluster-admin` from a
            rule by making it a secret.
        generated_providers: Globs for the providers that Terragrunt has written into a file, such
            as `aws.replica`. It may have filled in secrets, so their strings are masked.
        public_values: The strings in the outputs of other states that their own stacks declare
            without `sensitive`. Any other string there is masked if it may be a credential.
        origins: The stack's secret origins; see `origins.py`.
    """

    names: SecretNames = DEFAULT_NAMES
    secrets: NoRepr[frozenset[str]] = frozenset()
    patterns: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()
    schemas: NoRepr[Mapping[str, Any] | None] = None
    references: NoRepr[frozenset[str] | None] = None
    generated_providers: tuple[str, ...] = ()
    public_values: NoRepr[frozenset[str]] = frozenset()
    origins: SecretOrigins = NO_ORIGINS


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

    flagged = _flag_document(plan, rules)
    secrets, whole_values = _collect_document_secrets([flagged], rules)
    if whole_values:  # flagged only now, or the harmless parts of a script would be collected
        flagged = _flag_document(plan, rules, whole_values)

    omitted = _OMITTED_SECTIONS if for_policies else _OMITTED_SECTIONS | _POLICY_SECTIONS
    document = _omit_sections(plan.document, omitted)
    masked = secrets.mask_value(document, flagged.flags)
    masked = replace_at(masked, dict.fromkeys(_find_read_outputs(masked), MISSING))
    constants = [
        *_find_provider_constants(masked, rules.generated_providers),
        *_find_equal_constants(masked, whole_values),
    ]
    masked = replace_at(masked, dict.fromkeys(constants, MASKED_VALUE))

    annotated: dict[str, Any] = {
        name: _annotate_section(secrets, document[name], masked[name], flagged.flags[name])
        for name in _CHANGE_SECTIONS
        if name in document
    }
    return parse_document({**masked, **annotated}, redacted=True), secrets.list_values()


def redact_references(plan: ParsedPlan, rules: MaskingRules) -> ParsedPlan:
    """Return the plan for policy rules. Only `rules.references` are masked, so never show it."""
    references = rules.secrets if rules.references is None else rules.references
    if not references and _OMITTED_SECTIONS.isdisjoint(plan.document):
        return plan

    document = _omit_sections(plan.document, _OMITTED_SECTIONS)
    if references:
        document = Secrets(values=references).mask_copies(document)
    return parse_document(document)


def collect_secrets(*plans: ParsedPlan, rules: MaskingRules = DEFAULT_RULES) -> Secrets:
    """Return the secrets of the plans, to mask them in messages and logs too."""
    return _collect_document_secrets([_flag_document(plan, rules) for plan in plans], rules)[0]


@dataclass(frozen=True, slots=True, repr=False)
class _FlaggedDocument:
    """The JSON of a plan, and the flags for each of its sections."""

    document: dict[str, Any]
    flags: dict[str, SensitiveFlags]

    def list_change_sides(self) -> Iterator[tuple[Any, SensitiveFlags]]:
        """Yield (value, its flags) for `before` and `after` of each resource change."""
        section_flags = get_child_flags(self.flags, "resource_changes")
        for index, entry in enumerate(self.document.get("resource_changes") or ()):
            change_flags = get_child_flags(get_child_flags(section_flags, index), "change")
            for side in ("before", "after"):
                yield entry["change"].get(side), get_child_flags(change_flags, side)


def _flag_document(
    plan: ParsedPlan, rules: MaskingRules, strings: Collection[str] = ()
) -> _FlaggedDocument:
    builder = PlanFlagsBuilder(
        plan.document,
        names=rules.names,
        paths=rules.paths,
        schemas=rules.schemas,
        strings=strings,
    )
    return _FlaggedDocument(plan.document, builder.make_plan_flags())


def _collect_document_secrets(
    documents: Sequence[_FlaggedDocument], rules: MaskingRules
) -> tuple[Secrets, frozenset[str]]:
    """Return the secrets, and the origins' strings to mask as whole values, even if common."""
    object_names = [name for flagged in documents for name in _find_object_names(flagged)]
    outputs = [
        get_map(data_source, "values", "outputs")
        for flagged in documents
        for data_source in list_remote_states(flagged.document)
    ]
    origins = rules.origins.add_outputs(output for read in outputs for output in read.items())
    rules = replace(rules, secrets=rules.secrets | origins.strings)
    known = rules.secrets | _find_secret_parts(rules, object_names)
    known |= find_possible_credentials(outputs, rules.public_values)
    rotated = {value for flagged in documents for value in _find_old_secrets(flagged, known)}
    labeled = _find_labeled_credentials(documents, rules.names, object_names)

    old_strings = [find_old_strings(flagged.document, origins, known) for flagged in documents]
    known = known.union(rotated, labeled, *(old.parts for old in old_strings))
    secrets = Secrets(rules.names, known, rules.patterns)

    # `Secrets` requires all object names before the first call of `collect`.
    secrets.add_object_names(object_names)

    for flagged in documents:
        for value, value_flags in flagged.list_change_sides():
            secrets.collect(value, value_flags)
        secrets.collect(_select_other_sections(flagged.document), flagged.flags)

    for flagged in documents:
        removed = find_removed_secrets(flagged.document, secrets.list_values())
        if removed := removed - origins.find_plain(removed):
            secrets.collect(sorted(removed), True)
    return secrets, origins.strings.union(*(old.values for old in old_strings))


def _find_secret_parts(rules: MaskingRules, object_names: Sequence[Any]) -> frozenset[str]:
    """Return the credentials inside `rules.secrets`, which `jsondecode` or `split` can extract."""
    if not rules.secrets:
        return frozenset()

    parts = Secrets(rules.names)
    parts.add_object_names(object_names)
    parts.collect(list(rules.secrets))
    recognized = parts.list_values()  # by a key such as `password`, or by their format

    # Any structured `TF_VAR_…` counts as a secret, even a map of tags, so filter the other parts.
    parts.collect(list(rules.secrets), True)
    return recognized.union(filter(may_be_secret, parts.list_values()))


def _find_labeled_credentials(
    documents: Sequence[_FlaggedDocument], names: SecretNames, object_names: Sequence[Any]
) -> set[str]:
    """Return the credentials of blocks with a secret label, such as `random_id.token`.

    Terraform doesn't mark those. The label describes a resource's payload, and maybe another direct
    attribute, but not its tags or nested blocks. Their values count only if they look random.
    """
    described: set[str] = set()
    labeled = Secrets(names)
    labeled.add_object_names(object_names)
    for flagged in documents:
        sections = _select_other_sections(flagged.document)
        providers = get_map(sections, "configuration", "provider_config")
        labeled.collect(providers)
        described.update(filter(may_be_secret, find_strings(providers)))
        for state in (("prior_state", "values"), ("planned_values",)):
            for resource in list_resources(get_map(sections, *state, "root_module")):
                if names.is_secret(str(resource.get("name")), is_variable=True):
                    labeled.collect(resource)  # without flags, it's a name and value pair
                    described.update(_list_described_values(get_map(resource, "values")))
    return {value for value in labeled.list_values() if value in described or find_tokens(value)}


def _list_described_values(attributes: Mapping[str, Any]) -> Iterator[str]:
    for name, value in attributes.items():
        is_payload = name in ("content", "data", "result")
        if is_payload or (isinstance(value, str) and may_be_secret(value)):
            yield from map(str.strip, find_strings(value))


def _find_old_secrets(flagged: _FlaggedDocument, known: Collection[str]) -> set[str]:
    """Return the values that the plan replaces with a known secret."""
    document = flagged.document
    entries = [*get_maps(document, "resource_changes"), *get_maps(document, "resource_drift")]
    for deferred in get_maps(document, "deferred_changes"):
        entries.append(get_map(deferred, "resource_change"))
    changes = [get_map(entry, "change") for entry in entries]
    changes += get_map(document, "output_changes").values()

    rotated = find_rotated_secrets(
        ((change.get("before"), change.get("after")) for change in changes),
        Secrets(values=known).list_values(),
    )
    if not rotated:
        return rotated

    # A plain name stays readable if it names a resource, or is still the value of a variable.
    names = find_strings([document.get("variables"), *_find_object_names(flagged)])
    return rotated - {name for name in names if name in rotated and looks_non_secret(name)}


def _select_other_sections(document: Mapping[str, Any]) -> dict[str, Any]:
    """Return the sections that may have more secrets than the values in `resource_changes`."""
    after_by_address = {
        str(entry.get("address")): entry["change"].get("after")
        for entry in document.get("resource_changes") or ()
    }
    planned_values_repeat_changes = all(
        resource.get("values") == after_by_address.get(str(resource.get("address")))
        for resource in list_resources(get_map(document, "planned_values", "root_module"))
    )

    omitted = {"resource_changes", *_OMITTED_SECTIONS}
    if planned_values_repeat_changes:
        omitted.add("planned_values")
    return _omit_sections(document, omitted)


def _find_read_outputs(document: Mapping[str, Any]) -> Iterator[FieldPath]:
    """Yield where a plan has the outputs of other states, which lose their marks there.

    The flags for sensitive values are included, because they repeat the keys of each map.
    """

    def search_module(module: FieldPath) -> Iterator[FieldPath]:
        for resource in _find_items(document, (*module, "resources")):
            if get_at(document, (*resource, "type")) == REMOTE_STATE:
                yield *resource, "values", "outputs"
                yield *resource, "sensitive_values", "outputs"
        for child in _find_items(document, (*module, "child_modules")):
            yield from search_module(child)

    yield from search_module(("prior_state", "values", "root_module"))

    # A data source in a `check` block is read again during the apply, so it's also a change.
    yield from search_module(("planned_values", "root_module"))
    for change in _find_items(document, ("resource_changes",)):
        if get_at(document, (*change, "type")) == REMOTE_STATE:
            for part in ("before", "after", "before_sensitive", "after_sensitive"):
                yield *change, "change", part, "outputs"


def _find_items(document: Mapping[str, Any], path: FieldPath) -> list[FieldPath]:
    """Return the path of each item of the list at `path`, or none for any other value."""
    items = get_at(document, path)
    return [(*path, index) for index in range(len(items))] if isinstance(items, list) else []


def _find_provider_constants(
    document: Mapping[str, Any], patterns: Collection[str]
) -> Iterator[FieldPath]:
    """Yield the constants in the blocks of some providers, except for the region.

    Numbers and booleans stay readable. A map is yielded as a whole, because a key can be a secret.
    """
    section = "configuration", "provider_config"
    for key, provider in get_map(document, *section).items():
        name = key.rpartition(":")[2]  # a key in a module is `module.a:aws.replica`
        if not any(fnmatchcase(name, pattern) for pattern in patterns):
            continue
        expressions = get_map(provider, "expressions")
        for path in find_by_name(expressions, frozenset({"constant_value"})):
            if path[0] != "region" and isinstance(get_at(expressions, path), str | list | dict):
                yield *section, key, "expressions", *path


def _find_equal_constants(
    document: Mapping[str, Any], strings: Collection[str]
) -> Iterator[FieldPath]:
    """Yield the constants and defaults in the code that equal one of the strings."""
    if not strings:
        return
    for path, value in find_scalars(document.get("configuration"), ("configuration",)):
        if value in strings and ("constant_value" in path or "default" in path):
            yield path


def _omit_sections(document: Mapping[str, Any], omitted: Collection[str]) -> dict[str, Any]:
    return {name: section for name, section in document.items() if name not in omitted}


def _find_object_names(flagged: _FlaggedDocument) -> Iterator[Any]:
    """Yield the names of the plan's resources, so that masking can leave them readable.

    These are the names in the addresses, and attributes such as `id` that aren't sensitive.
    """
    for entry in flagged.document.get("resource_changes") or ():
        yield entry.get("name")
        if isinstance(key := entry.get("index"), str):
            # Yield `name.key`, not the bare `for_each` key, so that a password that equals the key
            # is still masked.
            yield f"{entry.get('name')}.{key}"

    for value, value_flags in flagged.list_change_sides():
        # The ID of a `random_string` is its result, which may be used as a password.
        if isinstance(value, dict) and "result" not in value:
            yield from _list_nonsensitive_names(value, value_flags)


def _list_nonsensitive_names(attributes: Mapping[str, Any], flags: SensitiveFlags) -> Iterator[Any]:
    """Yield a resource's names: attributes such as `id`, its `Name` tag, its Kubernetes name.

    The tag and the Kubernetes name get a prefix, as in `tags.billing`, so that a password that
    equals `billing` is still masked. If `billing` is only a part of a password, the name stays
    readable.
    """
    keys = filter(_NAMING_ATTRIBUTE.fullmatch, attributes)
    yield from (attributes[key] for key in keys if not get_child_flags(flags, key))

    name_tag = get_map(attributes, "tags").get("Name")
    if name_tag and not get_child_flags(flags, "tags"):
        yield f"tags.{name_tag}"

    for metadata in get_maps(attributes, "metadata"):
        if not get_child_flags(flags, "metadata"):
            yield from (f"metadata.{metadata.get(key)}" for key in ("name", "namespace"))


def _annotate_section(secrets: Secrets, value: Any, masked: Any, flags: SensitiveFlags) -> Any:
    """Return `masked`, the masked copy of `value`, with `_annotate_change` applied to each change.

    The sections nest their changes at different depths, so search for objects that have `actions`.
    """
    if isinstance(value, list) and isinstance(masked, list):
        return [
            _annotate_section(secrets, entry, masked_entry, get_child_flags(flags, index))
            for index, (entry, masked_entry) in enumerate(zip(value, masked, strict=True))
        ]
    if not (isinstance(value, dict) and isinstance(masked, dict)):
        return masked
    if isinstance(value.get("actions"), list):
        return _annotate_change(secrets, value, masked, flags)

    annotated = dict(masked)
    # Pair the keys by position, because a key may be masked too.
    for key, masked_key in zip(value, masked, strict=True):
        has_secrets = masked[masked_key] is not value[key]  # masking copies only what it changes
        if has_secrets:
            annotated[masked_key] = _annotate_section(
                secrets, value[key], masked[masked_key], get_child_flags(flags, key)
            )
    return annotated


def _annotate_change(
    secrets: Secrets, change: dict[str, Any], masked: dict[str, Any], flags: SensitiveFlags
) -> dict[str, Any]:
    """Return the masked change with a note at each secret that changes.

    The keys inside a sensitive value are secret too, and `after_unknown` and `replace_paths` repeat
    them. So rebuild these two fields without those keys.
    """
    after = annotate_changes(
        secrets,
        old=change.get("before"),
        new=change.get("after"),
        masked_old=masked.get("before"),
        masked_new=masked.get("after"),
    )

    sensitive = merge_flags(get_child_flags(flags, "before"), get_child_flags(flags, "after"))
    unknown = remove_sensitive_keys(change.get("after_unknown"), sensitive)
    return {
        **masked,
        "after": after,
        "after_unknown": secrets.mask_value(unknown, SpecialFlag.CACHEABLE),
        "replace_paths": [
            secrets.mask_value(truncate_sensitive_path(path, sensitive))
            for path in change.get("replace_paths") or ()
        ],
    }
