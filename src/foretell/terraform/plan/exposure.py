"""Describe what the attributes of a resource open to everybody."""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from foretell.terraform.plan.resource_types import (
    ADDRESS_RANGES,
    ALLOWED_NETWORKS,
    AWS_POLICY_DOCUMENT,
    EVERYBODY,
    FIREWALL_PORTS,
    FIREWALL_SOURCES,
    GOOGLE_POLICY,
    OPEN_VALUES,
    POLICY_TEXTS,
    find_matches,
    list_values,
)
from foretell.text.exact_json import parse_json_container
from foretell.text.nested import find_maps, find_strings

_EVERYWHERE: Final = frozenset({"0.0.0.0/0", "::/0", "*", "Internet"})
_ALL_ADDRESSES: Final = (("0.0.0.0", "255.255.255.255"), ("0.0.0.1", "255.255.255.255"))
_FIREWALL: Final = re.compile(r"security_(?:group|rule)|firewall$")
_PUBLIC_PORTS: Final = frozenset({"80", "443"})
_ALL_ACTIONS: Final = re.compile(r"(?:[a-z0-9-]{1,40}:)?\*")


def list_openings(resource_type: str, values: Any) -> Iterator[str]:
    """Yield phrases such as "opens port 22 to the internet"."""
    if not isinstance(values, dict):
        return
    if _FIREWALL.search(resource_type) and "egress" not in resource_type:
        inline_rules = list_values(values, "ingress") or list_values(values, "security_rule")
        for rule in (values, *inline_rules):
            yield from _describe_rule(rule)
    if _accepts_any_address(resource_type, values):
        yield "accepts connections from the whole internet"
    for path, value in find_matches(values, OPEN_VALUES):
        yield f"has `{path} = {str(value).lower() if type(value) is bool else value}`"
    for policy in _list_policies(resource_type, values):
        yield from _describe_policy(policy)


def _accepts_any_address(resource_type: str, values: Mapping[str, Any]) -> bool:
    if path := ALLOWED_NETWORKS.get(resource_type):
        return not _EVERYWHERE.isdisjoint(find_strings(list_values(values, path)))
    ranges = ((values.get(first), values.get(last)) for first, last in ADDRESS_RANGES)
    return resource_type.endswith("firewall_rule") and any(x in _ALL_ADDRESSES for x in ranges)


def _describe_rule(rule: Any) -> Iterator[str]:
    """Web servers are meant to be public, so their ports don't count. Neither does ping."""
    if not isinstance(rule, dict):
        return
    kinds = {str(rule.get(name)).lower() for name in ("type", "direction", "access")}
    sources = find_strings([rule.get(name) for name in FIREWALL_SOURCES])
    if kinds & {"egress", "outbound", "deny"} or _EVERYWHERE.isdisjoint(sources):
        return
    for item in list_values(rule, "allow") if "allow" in rule else [rule]:
        for ports in set(_list_ports(item)) - _PUBLIC_PORTS if isinstance(item, dict) else ():
            yield f"opens {'all ports' if ports == '*' else f'port {ports}'} to the internet"


def _list_ports(rule: Mapping[str, Any]) -> list[str]:
    protocol = str(rule.get("protocol") or rule.get("ip_protocol")).lower()
    if protocol.startswith("icmp"):
        return []
    if rule.get("from_port") is not None and protocol not in ("-1", "all"):
        return ["-".join(dict.fromkeys(str(rule.get(key)) for key in ("from_port", "to_port")))]
    return list(filter(None, find_strings([rule.get(name) for name in FIREWALL_PORTS]))) or ["*"]


def _list_policies(resource_type: str, values: Mapping[str, Any]) -> Iterator[Any]:
    """Yield the IAM policies of an object, in the form of their JSON."""
    texts: list[Any] = [list_values(values, path) for path in POLICY_TEXTS]
    texts += [values[name] for name in values if name.endswith("_policy")]
    if resource_type == AWS_POLICY_DOCUMENT:
        texts += [values.get("source_policy_documents"), values.get("override_policy_documents")]
        yield from map(_convert_statement, list_values(values, "statement"))
    elif resource_type == GOOGLE_POLICY:
        yield values
    yield from map(parse_json_container, dict.fromkeys(find_strings(texts)))


def _convert_statement(block: Any) -> dict[str, Any]:
    """Return what a `statement` block of an `aws_iam_policy_document` becomes."""
    return {
        "Effect": next(iter(list_values(block, "effect")), "Allow"),
        "Action": list_values(block, "actions"),
        "Principal": list_values(block, "principals.identifiers"),
        "Condition": list_values(block, "condition"),
    }


def _describe_policy(policy: Any) -> Iterator[str]:
    """A policy of AWS has statements. One of Google Cloud has bindings with members."""
    for part in find_maps(policy):
        for member in list_values(part, "members"):
            if member in EVERYBODY:
                yield f"grants a role to `{member}`"
        if part.get("Effect") != "Allow":
            continue
        for action in filter(_ALL_ACTIONS.fullmatch, find_strings(part.get("Action"))):
            yield f"allows `{action}`"
        if "*" in find_strings(part.get("Principal")) and not part.get("Condition"):
            yield "allows every principal"
