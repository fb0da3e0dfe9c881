"""Describe what the attributes of a resource open to everybody."""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from foretell.text.exact_json import parse_json_container
from foretell.text.nested import find_maps, find_strings

_EVERYWHERE: Final = frozenset({"0.0.0.0/0", "::/0", "*", "Internet"})
_SOURCES: Final = (
    *("cidr_blocks", "ipv6_cidr_blocks", "cidr_ipv4", "cidr_ipv6", "source_ranges"),
    *("source_address_prefix", "source_address_prefixes"),
)
_FIREWALL: Final = re.compile(r"security_(?:group|rule)|firewall$")
_PUBLIC_PORTS: Final = frozenset({"80", "443"})
_OPEN_VALUES: Final[Mapping[str, tuple[object, ...]]] = {
    "acl": ("public-read", "public-read-write"),
    "block_public_acls": (False,),
    "block_public_policy": (False,),
    "container_access_type": ("blob", "container"),
    "ignore_public_acls": (False,),
    "member": ("allUsers", "allAuthenticatedUsers"),
    "members": ("allUsers", "allAuthenticatedUsers"),
    "publicly_accessible": (True,),
    "restrict_public_buckets": (False,),
}
_ALL_ACTIONS: Final = re.compile(r"(?:[a-z0-9-]{1,40}:)?\*")


def list_openings(resource_type: str, values: Any) -> Iterator[str]:
    """Yield phrases such as "opens port 22 to the internet"."""
    if not isinstance(values, dict):
        return
    if _FIREWALL.search(resource_type):
        for rule in (values, *_as_list(values.get("ingress") or values.get("security_rule"))):
            yield from _describe_rule(rule) if "egress" not in resource_type else ()
    for name, value in values.items():
        for item in _as_list(value) if name in _OPEN_VALUES else ():
            if item in _OPEN_VALUES[name]:
                yield f"has `{name} = {str(item).lower() if type(item) is bool else item}`"
        if name.endswith("policy") and isinstance(value, str):
            yield from _describe_policy(parse_json_container(value))


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [] if value is None else [value]


def _describe_rule(rule: Any) -> Iterator[str]:
    """Web servers are meant to be public, so their ports don't count. Neither does ping."""
    if not isinstance(rule, dict):
        return
    kinds = {str(rule.get(name)).lower() for name in ("type", "direction", "access")}
    sources = find_strings([rule.get(name) for name in _SOURCES])
    if kinds & {"egress", "outbound", "deny"} or _EVERYWHERE.isdisjoint(sources):
        return
    for item in _as_list(rule.get("allow", rule)):
        for ports in set(_list_ports(item)) - _PUBLIC_PORTS if isinstance(item, dict) else ():
            yield f"opens {'all ports' if ports == '*' else f'port {ports}'} to the internet"


def _list_ports(rule: Mapping[str, Any]) -> list[str]:
    protocol = str(rule.get("protocol") or rule.get("ip_protocol")).lower()
    if protocol.startswith("icmp"):
        return []
    if rule.get("from_port") is not None and protocol not in ("-1", "all"):
        return ["-".join(dict.fromkeys(str(rule.get(key)) for key in ("from_port", "to_port")))]
    names = "ports", "destination_port_range", "destination_port_ranges"
    return list(filter(None, find_strings([rule.get(name) for name in names]))) or ["*"]


def _describe_policy(policy: Any) -> Iterator[str]:
    for statement in find_maps(policy):
        if statement.get("Effect") != "Allow":
            continue
        for action in filter(_ALL_ACTIONS.fullmatch, find_strings(statement.get("Action"))):
            yield f"allows `{action}`"
        if "*" in find_strings(statement.get("Principal")) and not statement.get("Condition"):
            yield "allows every principal"
