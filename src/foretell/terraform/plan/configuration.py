"""Read a plan's `configuration` section: its provisioners and providers.

The configuration lists *blocks*, such as `module.a.aws_instance.web`. With `count` or `for_each`,
one block has many objects, whose addresses have *instance keys*: `module.a.aws_instance.web[0]`.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from foretell.terraform.plan.plan import ParsedPlan, list_child_objects
from foretell.text.nested import find_maps, find_strings, get_map, get_maps

_INSTANCE_KEY: Final = re.compile(r'\[(?:\d+|"(?:[^"\\]|\\.)*")\]')
"""`[0]`, or `["eu"]` with any escapes."""
_MODULE_PATH: Final = re.compile(r"\A(?>module\.[^.]++\.)++")


def find_provisioned_changes(plan: ParsedPlan, *, has_removed_provisioner: bool) -> list[str]:
    """Return the addresses of the created and deleted objects that may have a provisioner.

    The list can have false positives: a plan doesn't say whether a provisioner runs on creation or
    on deletion.

    Args:
        has_removed_provisioner: Whether a `removed` block of the stack may have a provisioner.
            This is assumed for each object whose block is no longer in the configuration.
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
    """Map the address of each object to its provider's key, such as `aws` or `aws.replica`.

    The key is "" if the object's block isn't in the configuration.

    An object is left out if its provider may have several instances. OpenTofu allows `for_each` on
    a provider with an alias, and a plan shows neither that nor which instance an object uses. The
    signs are a provider that refers to `each`, or an alias and a `for_each` key in the address.
    """
    configs = get_map(plan.document, "configuration", "provider_config")
    keys_using_each = {key for key, config in configs.items() if _refers_to_each(config)}
    key_by_block = {
        address: block.get("provider_config_key", "") for address, block in _list_blocks(plan)
    }

    providers = {}
    for change in plan.changes:
        key = str(key_by_block.get(remove_instance_keys(change.address), ""))
        has_alias = "." in key.rpartition(":")[2]  # a key in a module is `module.a:aws.replica`
        has_for_each_key = '["' in change.address
        if key not in keys_using_each and not (has_alias and has_for_each_key):
            providers[change.address] = key
    return providers


def remove_instance_keys(address: str) -> str:
    """Return the address of an object's block.

    >>> remove_instance_keys('module.a["x[1]"].b.c[0]')
    'module.a.b.c'
    """
    return _INSTANCE_KEY.sub("", address)


def is_data_source(block: str) -> bool:
    """Return whether an address without instance keys is that of a data source.

    >>> is_data_source("module.a.data.b.c"), is_data_source("module.data.b.c")
    (True, False)
    """
    return _MODULE_PATH.sub("", block).startswith("data.")


def _refers_to_each(block: Any) -> bool:
    expressions = find_maps(get_map(block, "expressions"))
    references = find_strings([expression.get("references") for expression in expressions])
    return any(reference.startswith("each.") for reference in references)


def _list_blocks(plan: ParsedPlan) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield (full address, block) for the resources and data sources of all modules."""
    return _list_module_blocks(get_map(plan.document, "configuration", "root_module"), "")


def _list_module_blocks(
    module: Mapping[str, Any], prefix: str
) -> Iterator[tuple[str, Mapping[str, Any]]]:
    for resource in get_maps(module, "resources"):
        yield f"{prefix}{resource.get('address', '')}", resource
    for name, call in list_child_objects(module.get("module_calls")):
        yield from _list_module_blocks(get_map(call, "module"), f"{prefix}module.{name}.")
