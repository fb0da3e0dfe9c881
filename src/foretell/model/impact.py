"""Rank changes by their impact. If space is short, reports omit the least dangerous changes.

`Impact` lists the impacts in order. To assign an impact to another kind or field, extend
`_KIND_PATTERNS` or `_FIELD_PATTERNS`.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import lru_cache

from foretell.model.change import Action, Effect, Impact, ResourceChange
from foretell.text.diff.fields import FieldChange

_KIND_PATTERNS: tuple[tuple[Impact, re.Pattern[str]], ...] = tuple(
    (impact, re.compile(rf"(?:^|_)(?:{words})(?:_|$)"))
    for impact, words in (
        (Impact.SCHEMA, "custom_resource_definition"),
        (
            Impact.ACCESS,
            "acl|authorization|firewall|gateway|iam|ingress|lb|load_balancer|network_policy"
            "|permission|policy_attachment|role|role_binding|route|security_group|service_account"
            "|webhook",
        ),
        (
            Impact.WORKLOAD,
            "autoscaler|container|cron_job|daemon_set|deployment|function|instance|job|lambda"
            "|node_pool|pod|replica_set|service|stateful_set|task_definition",
        ),
    )
)
"""Impacts by the words in an object's kind. Kinds are matched in snake case: `network_policy`."""

_STATEFUL_KIND = re.compile(
    r"(?:^|_)(?:bucket|custom_resource_definition|database|db|disk|dynamodb_table|efs|file_system"
    r"|filesystem|kms_key|key_vault|namespace|persistent_volume|sql|stateful_set|storage_account"
    r"|volume|bigquery_dataset|bigquery_table|bigtable|cosmosdb|docdb|elasticache|filestore|mssql"
    r"|mysql|opensearch_domain|postgresql|postgres_cluster|rds_cluster|redis|redshift_cluster|spanner)(?:_|$)"
)
_STORAGE_SETTING_KIND = re.compile(
    r"_(?:acl|alarm|association|attachment|binding|class|group|iam_\w{1,60}|member|notification|policy"
    r"|rule|user|versioning|configuration|grant|role|public_access_block)$"
)
"""Kinds that only configure storage and hold no data themselves, such as `aws_s3_bucket_policy`."""

_IMAGE = re.compile(r"(?:^|\.)(?:image|ami|image_id|image_uri)$")

TAG_ATTRIBUTES = (
    "tags",
    "tags_all",
    "labels",
    "effective_labels",
    "terraform_labels",
    "user_labels",
)
"""Attributes in which Terraform providers keep tags."""
_SEGMENT = r'(?:\.[\w$@-]++|\[[^\]"]*+\])'
"""A whole key or element of a path, so that a name such as `a.metadata.labels` doesn't match."""
_METADATA = (
    rf"^(?:(?:spec|manifest){_SEGMENT}{{0,30}}\.)?metadata(?:\[[\w.-]*\])?"
    r"\.(?:labels|annotations)\b"
)

_FIELD_PATTERNS: tuple[tuple[Impact, re.Pattern[str]], ...] = tuple(
    (impact, re.compile(path))
    for impact, path in (
        (Impact.ACCESS, _METADATA + r".{0,99}(?:ingress\.|load-balancer|pod-security|apparmor)"),
        (Impact.ACCESS, _METADATA + r".{0,99}(?:aggregate-to-|role-arn|iam\.|workload\.identity)"),
        (Impact.ACCESS, r"^spec\.(?:loadBalancerSourceRanges|externalIPs)\b"),
        (Impact.WORKLOAD, _METADATA + r".{0,99}(?:istio-injection|/inject\b)"),
        (Impact.CONFIGURATION, _METADATA + r".{0,99}/(?:resource-policy|sync-options|prune)\b"),
        (Impact.SCHEMA, r"^spec\.versions\[\w*\]\.schema\b"),
        (
            Impact.CONFIGURATION,
            r"^spec\.conversion\b|^(?:spec\.versions\[\w*\]\.)?(?:served|storage)$",
        ),
        (Impact.METADATA, _METADATA),
        (Impact.METADATA, rf"^(?:{'|'.join(TAG_ATTRIBUTES)})\b|^tag\[|^description$"),
        (Impact.IMAGE, _IMAGE.pattern),
    )
)
"""Impacts by the path of a field. The first match wins. The default is the kind's impact."""
_WORD_START = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")


RANKS = {impact: rank for rank, impact in enumerate(Impact)}
"""The position of each impact in a report, the worst first."""
DENIAL_RANK = RANKS[Impact.ACCESS] - 0.25
"""The position of denials and errors in a report: between `RECREATION` and `ACCESS` changes."""
MINOR_RANK = RANKS[Impact.SCHEMA]
"""`SCHEMA` and all less dangerous changes are minor: reports collapse and truncate them first."""


def get_impact(change: ResourceChange) -> Impact:
    """Return the stored impact of a change, or derive one from its kind and action."""
    return change.impact or determine_impact(change)


def rank_by_risk(change: ResourceChange) -> float:
    """Return a sort key: the most dangerous impact first, and within an impact, additions last.

    Scaling a workload to 0 stops it as a deletion does, so it follows the deletions.
    """
    if scales_to_zero(change):
        return RANKS[Impact.DELETION] + 0.5
    return RANKS[get_impact(change)] + (0.5 if change.action is Action.ADD else 0)


def is_destructive(change: ResourceChange) -> bool:
    """Return whether an object is deleted or replaced.

    An object that is kept, or that kustomize regenerates under a new name, doesn't count.
    """
    return change.effect in (Effect.DELETED, Effect.RECREATED) and not change.is_regenerated


def scales_to_zero(change: ResourceChange) -> bool:
    """Return whether an update sets the replicas of a workload to 0."""
    return change.effect is Effect.UPDATED and any(map(sets_zero_replicas, change.fields))


def sets_zero_replicas(field: FieldChange) -> bool:
    return field.path == "spec.replicas" and field.new in (0, "0") and field.old not in (0, "0")


def raise_impact(change: ResourceChange, real_fields: Sequence[FieldChange]) -> ResourceChange:
    """Return a masked update with the impact of its real fields, if that is more dangerous.

    Otherwise, putting `role-arn` in a Secret would turn a change of access into one of metadata.
    """
    if change.action is not Action.MODIFY or not real_fields:
        return change
    impact = determine_impact(change, real_fields)
    return replace(change, impact=impact) if RANKS[impact] < RANKS[get_impact(change)] else change


def rank_fields(kind: str, fields: Iterable[FieldChange]) -> int:
    """Return the rank of the most dangerous of these fields of an object of this kind."""
    kind_impact = classify_kind(kind)
    impacts = (classify_field(field, kind_impact) for field in fields)
    return min(map(RANKS.__getitem__, impacts), default=RANKS[kind_impact])


def changes_image(field: FieldChange) -> bool:
    """Return whether the field replaces one image with another."""
    has_images = all(value and isinstance(value, str) for value in (field.old, field.new))
    return has_images and not field.text_line and _classify_path(field.path) is Impact.IMAGE


def determine_impact(change: ResourceChange, fields: Iterable[FieldChange] = ()) -> Impact:
    """Return the impact of a change. For an update, pass the changed fields."""
    kind = qualify_kind(change)
    if change.is_forgotten:
        return Impact.RECREATION
    if change.action is Action.NO_OP:
        return Impact.NONE
    is_stateful = _STATEFUL_KIND.search(kind) and not _STORAGE_SETTING_KIND.search(kind)
    if is_destructive(change):
        return Impact.DATA_LOSS if is_stateful else Impact.DELETION
    impact = _classify_content(change, fields)
    is_minor_hook = change.hook_phases and not is_stateful and impact is not Impact.ACCESS
    return Impact.HOOK if is_minor_hook else impact


def qualify_kind(change: ResourceChange) -> str:
    """Return the kind in snake case. A vague one starts with its group: `postgresql_cluster`."""
    kind = _to_snake_case(change.kind)
    product = change.api_version.partition(".")[0]
    return f"{product}_{kind}" if kind in ("cluster", "instance") else kind


def _classify_content(change: ResourceChange, fields: Iterable[FieldChange]) -> Impact:
    """Return the most dangerous impact that the change's facts, kind and fields imply."""
    is_left_behind = change.action is Action.DELETE and not change.is_regenerated
    if is_left_behind or change.immutable_fields:
        return Impact.RECREATION
    kind_impact = classify_kind(change.kind)
    impacts = [classify_field(field, kind_impact) for field in fields]
    return min(impacts, key=lambda impact: RANKS[impact], default=kind_impact)


@lru_cache(maxsize=1024)
def _to_snake_case(kind: str) -> str:
    """Convert a Kubernetes kind to the style of Terraform's types, such as `network_policy`."""
    return _WORD_START.sub("_", kind).lower()


@lru_cache(maxsize=1024)
def classify_kind(kind: str) -> Impact:
    name = _to_snake_case(kind)
    impacts = (impact for impact, pattern in _KIND_PATTERNS if pattern.search(name))
    return next(impacts, Impact.CONFIGURATION)


def is_metadata(path: str) -> bool:
    """Return whether a field is only a label, annotation, tag or description.

    Labels and annotations with a known effect, such as `istio-injection`, don't count.
    """
    return _classify_path(path) is Impact.METADATA


def classify_field(field: FieldChange, kind_impact: Impact) -> Impact:
    """Return the impact of a changed field. The default is that of the object's kind."""
    if field.is_immutable:
        return Impact.RECREATION
    if field.path == "spec.type" and "LoadBalancer" in (field.old, field.new):
        return Impact.ACCESS
    return _classify_path(field.path) or kind_impact


@lru_cache(maxsize=4096)
def _classify_path(path: str) -> Impact | None:
    return next((impact for impact, pattern in _FIELD_PATTERNS if pattern.search(path)), None)
