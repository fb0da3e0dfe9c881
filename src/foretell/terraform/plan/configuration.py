"""Read a plan's configuration: the programs that it runs, its providers and its references."""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.redaction import list_child_objects
from foretell.text.nested import find_maps, find_strings, get_map, get_maps

_INSTANCE_KEY: Final = re.compile(r'\[(?:\d+|"(?:[^"\\]|\\.)*")\]')


def find_provisioned_changes(plan: ParsedPlan, *, has_removed_provisioner: bool) -> list[str]:
    """Return the addresses of the created and deleted objects that may have a provisioner.

    The list can have false positives: a plan doesn't say whether a provisioner runs on creation or
    on deletion. A resource that isn't in the configuration can only have one in a `removed` block.
    """
    has_provisioner = {name: bool(block.get("provisioners")) for name, block in _list_blocks(plan)}
    return [
        change.address
        for change in plan.changes
        if "create" in change.actions or change.is_destructive
        if has_provisioner.get(remove_instance_keys(change.address), has_removed_provisioner)
    ]


def find_provisioners(plan: ParsedPlan) -> list[str]:
    """Return the addresses of all resource blocks that have a provisioner."""
    return [address for address, block in _list_blocks(plan) if block.get("provisioners")]


def find_external_programs(plan: ParsedPlan) -> list[str]:
    """Return the addresses of the data sources that run a program in each plan."""
    return [address for address, block in _list_blocks(plan) if block.get("type") == "external"]


def find_providers(plan: ParsedPlan) -> dict[str, str]:
    """Return the provider's configuration, such as `aws.replica`, by the address of an object.

    An object is left out if its provider may have several instances. OpenTofu allows `for_each` on
    a provider with an alias, and a plan says neither that nor which instance an object has.
    """
    configs = get_map(plan.document, "configuration", "provider_config")
    keys = {address: block.get("provider_config_key", "") for address, block in _list_blocks(plan)}
    uses_each = {
        key
        for key in configs
        if any(name.startswith("each.") for name in _list_references(configs[key]))
    }
    providers = {}
    for change in plan.changes:
        key = str(keys.get(remove_instance_keys(change.address), ""))
        has_alias = "." in key.rpartition(":")[2]
        if key not in uses_each and not (has_alias and '["' in change.address):
            providers[change.address] = key
    return providers


def find_references(plan: ParsedPlan) -> dict[str, set[str]]:
    """Return what each block refers to in its own module, all as addresses without keys."""
    references = {}
    for address, block in _list_blocks(plan):
        module = address.removesuffix(str(block.get("address", "")))
        references[address] = {module + remove_instance_keys(x) for x in _list_references(block)}
    return references


def _list_references(block: Any) -> Iterator[str]:
    for expression in find_maps(get_map(block, "expressions")):
        yield from find_strings(expression.get("references"))


def remove_instance_keys(address: str) -> str:
    """Return the address of an object's block: `module.a.b.c` for `module.a["x"].b.c[0]`."""
    return _INSTANCE_KEY.sub("", address)


def _list_blocks(plan: ParsedPlan) -> Iterator[tuple[str, Mapping[str, Any]]]:
    return _list_module_blocks(get_map(plan.document, "configuration", "root_module"), "")


def _list_module_blocks(
    module: Mapping[str, Any], prefix: str
) -> Iterator[tuple[str, Mapping[str, Any]]]:
    for resource in get_maps(module, "resources"):
        yield f"{prefix}{resource.get('address', '')}", resource
    for name, call in list_child_objects(module.get("module_calls")):
        yield from _list_module_blocks(get_map(call, "module"), f"{prefix}module.{name}.")
