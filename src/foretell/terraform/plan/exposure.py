"""Describe the public access that a resource's attributes grant.

An *opening* is a phrase such as "opens port 22 to the internet" or "allows every principal".
`findings.py` compares the openings before and after a change as text, and reports the new ones.

The checks cover firewalls, network allow lists, public-access settings and IAM policies, with the
tables in `resource_types.py`. One check handles the firewall rules of all three clouds, by trying
the attribute names of each:

                    nested rules     not an inbound permission    ports
    AWS             ingress          type = "egress"              from_port, to_port
    Google Cloud    (none)           direction = "EGRESS"         ports, in `allow` blocks
    Azure           security_rule    direction = "Outbound",      destination_port_range(s)
                                     access = "Deny"
"""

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
"""The sources that match any address. The last two are Azure's."""
_WHOLE_ADDRESS_RANGES: Final = (("0.0.0.0", "255.255.255.255"), ("0.0.0.1", "255.255.255.255"))
_WEB_PORTS: Final = frozenset({"80", "443"})
"""Web servers are meant to be public, so these ports aren't reported."""
_ALL_PORTS: Final = "*"
_WILDCARD_ACTION: Final = re.compile(r"(?:[a-z0-9-]{1,40}:)?\*")
"""Matches the IAM actions `*` and `s3:*` in full, but not `s3:Get*`."""


def list_openings(resource_type: str, values: Any) -> Iterator[str]:
    """Yield the openings of a resource, given the `before` or `after` of its change.

    >>> rule = {"from_port": 22, "to_port": 22, "cidr_blocks": ["0.0.0.0/0"]}
    >>> list(list_openings("aws_security_group", {"ingress": [rule]}))
    ['opens port 22 to the internet']
    """
    if not isinstance(values, dict):
        return

    if _is_network_firewall(resource_type):
        # The resource is either a single rule, or a group with rules in nested blocks.
        nested_rules = list_values(values, "ingress") or list_values(values, "security_rule")
        for rule in (values, *nested_rules):
            yield from _describe_firewall_rule(rule)

    if _accepts_any_address(resource_type, values):
        yield "accepts connections from the whole internet"

    for path, value in find_matches(values, OPEN_VALUES):
        hcl_value = str(value).lower() if isinstance(value, bool) else value
        yield f"has `{path} = {hcl_value}`"

    for policy in _list_policies(resource_type, values):
        yield from _describe_policy(policy)


def _is_network_firewall(resource_type: str) -> bool:
    """Return whether a type may have inbound rules with sources and ports.

    >>> inbound = "aws_security_group", "azurerm_network_security_rule", "google_compute_firewall"
    >>> all(map(_is_network_firewall, inbound))
    True
    >>> _is_network_firewall("aws_vpc_security_group_egress_rule")
    False
    """
    if "egress" in resource_type:
        return False
    is_security_group = "security_group" in resource_type or "security_rule" in resource_type
    return is_security_group or resource_type.endswith("firewall")


def _accepts_any_address(resource_type: str, values: Mapping[str, Any]) -> bool:
    """Return whether a Google Cloud service or an Azure database lets in every address.

    >>> addresses = {"start_ip_address": "0.0.0.0", "end_ip_address": "255.255.255.255"}
    >>> _accepts_any_address("azurerm_mssql_firewall_rule", addresses)
    True
    """
    if path := ALLOWED_NETWORKS.get(resource_type):
        return not _EVERYWHERE.isdisjoint(find_strings(list_values(values, path)))
    if not resource_type.endswith("firewall_rule"):
        return False
    ranges = ((values.get(start), values.get(end)) for start, end in ADDRESS_RANGES)
    return any(addresses in _WHOLE_ADDRESS_RANGES for addresses in ranges)


def _describe_firewall_rule(rule: Any) -> Iterator[str]:
    if not isinstance(rule, dict) or not _allows_traffic_from_everywhere(rule):
        return

    # Google Cloud has the protocol and ports in `allow` blocks. The others have them in the rule.
    port_blocks = list_values(rule, "allow") if "allow" in rule else [rule]
    for block in port_blocks:
        if not isinstance(block, dict):
            continue
        for port_range in set(_list_port_ranges(block)) - _WEB_PORTS:
            ports = "all ports" if port_range == _ALL_PORTS else f"port {port_range}"
            yield f"opens {ports} to the internet"


def _allows_traffic_from_everywhere(rule: Mapping[str, Any]) -> bool:
    kinds = {str(rule.get(name)).lower() for name in ("type", "direction", "access")}
    if kinds & {"egress", "outbound", "deny"}:
        return False
    sources = find_strings([rule.get(name) for name in FIREWALL_SOURCES])
    return not _EVERYWHERE.isdisjoint(sources)


def _list_port_ranges(block: Mapping[str, Any]) -> list[str]:
    """Return ranges such as "22", "8000-8080" or `_ALL_PORTS`. ICMP, as in ping, has none."""
    # `aws_vpc_security_group_ingress_rule` calls it `ip_protocol`.
    protocol = str(block.get("protocol") or block.get("ip_protocol")).lower()
    if protocol.startswith("icmp"):
        return []

    # AWS ignores `from_port` and `to_port` in a rule for all protocols.
    if block.get("from_port") is not None and protocol not in ("-1", "all"):
        first = str(block["from_port"])
        last = str(block.get("to_port"))
        return [first if first == last else f"{first}-{last}"]

    port_ranges = find_strings([block.get(name) for name in FIREWALL_PORTS])
    return [port_range for port_range in port_ranges if port_range] or [_ALL_PORTS]


def _list_policies(resource_type: str, values: Mapping[str, Any]) -> Iterator[Any]:
    """Yield the IAM policies of a resource as parsed JSON, or None for text that isn't JSON."""
    texts: list[Any] = [list_values(values, path) for path in POLICY_TEXTS]
    texts += [values[name] for name in values if name.endswith("_policy")]
    if resource_type == AWS_POLICY_DOCUMENT:
        texts += [values.get("source_policy_documents"), values.get("override_policy_documents")]
        yield from map(_convert_statement, list_values(values, "statement"))
    elif resource_type == GOOGLE_POLICY:
        yield values

    unique_texts = dict.fromkeys(find_strings(texts))
    yield from map(parse_json_container, unique_texts)


def _convert_statement(block: Any) -> dict[str, Any]:
    """Convert a `statement` block of an `aws_iam_policy_document` to a policy's JSON form."""
    return {
        "Effect": next(iter(list_values(block, "effect")), "Allow"),
        "Action": list_values(block, "actions"),
        "Principal": list_values(block, "principals.identifiers"),
        "Condition": list_values(block, "condition"),
    }


def _describe_policy(policy: Any) -> Iterator[str]:
    """Treat each map in a policy as a possible binding of Google Cloud or statement of AWS.

    >>> list(_describe_policy({"Effect": "Allow", "Action": "s3:*", "Principal": "*"}))
    ['allows `s3:*`', 'allows every principal']
    """
    for node in find_maps(policy):
        yield from _describe_google_binding(node)
        yield from _describe_aws_statement(node)


def _describe_google_binding(binding: Mapping[str, Any]) -> Iterator[str]:
    for member in list_values(binding, "members"):
        if member in EVERYBODY:
            yield f"grants a role to `{member}`"


def _describe_aws_statement(statement: Mapping[str, Any]) -> Iterator[str]:
    if statement.get("Effect") != "Allow":
        return
    for action in find_strings(statement.get("Action")):
        if _WILDCARD_ACTION.fullmatch(action):
            yield f"allows `{action}`"
    if "*" in find_strings(statement.get("Principal")) and not statement.get("Condition"):
        yield "allows every principal"
