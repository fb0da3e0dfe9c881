"""Rank changes by danger, so that reports show the worst first and truncate the harmless ones.

The impact is a heuristic for Kubernetes and Terraform alike. A deletion ranks by whether the object
holds data. An update ranks by its most dangerous field, and an ordinary field by the object's kind:

    aws_db_instance, deleted            DATA_LOSS   from `_STATEFUL_KIND`
    Deployment, new image               IMAGE       from `_FIELD_PATTERNS`
    Deployment, new `spec.replicas`     WORKLOAD    from `_KIND_PATTERNS`

Extend those tables to classify another database, field or kind. A *rank* is an impact's position
in `Impact`, so a lower rank is more dangerous. Start reading at `determine_impact`.
"""

import re
from collections.abc import Iterable, Sequence
from functools import lru_cache

from foretell.frozen import replace
from foretell.model.results.change import Action, Effect, Impact, ResourceChange
from foretell.text.diff.fields import FieldChange


def _match_any(names: str) -> re.Pattern[str]:
    """Match space-separated names as whole words: `db` in `aws_db_instance`, but not `mongodb`."""
    return re.compile(rf"(?:^|_)(?:{'|'.join(names.split())})(?:_|$)")


_KIND_PATTERNS = {
    Impact.SCHEMA: _match_any("custom_resource_definition"),
    Impact.ACCESS: _match_any("""
        acl authorization firewall gateway iam ingress lb load_balancer network_policy permission
        policy_attachment role role_binding route security_group service_account webhook
    """),
    Impact.WORKLOAD: _match_any("""
        autoscaler container cron_job daemon_set deployment function instance job lambda node_pool
        pod replica_set service stateful_set task_definition
    """),
}
"""Impacts by whole words in a snake-case kind. The first match wins, so `service_account` is
`ACCESS`, although `service` is `WORKLOAD`."""

_STATEFUL_KIND = _match_any("""
    bigquery_dataset bigquery_table bigtable bucket cosmosdb custom_resource_definition database db
    disk docdb dynamodb_table efs elasticache file_system filestore filesystem key_vault kms_key
    mssql mysql namespace opensearch_domain persistent_volume postgres_cluster postgresql
    rds_cluster redis redshift_cluster spanner sql stateful_set storage_account volume
""")
_STORAGE_SETTING_KIND = re.compile(
    r"_(?:acl|alarm|association|attachment|binding|class|iam_\w{1,60}|member|notification"
    r"|policy|rule|user|versioning|configuration|grant|role|public_access_block"
    r"|(?<!replication_)group)$"  # an ElastiCache replication group is the Redis cluster itself
)
"""Kinds that only configure storage and hold no data themselves, such as `aws_s3_bucket_policy`."""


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
"""The labels or annotations of an object or a nested template: `spec.template.metadata.labels`."""
_METADATA_KEY = _METADATA + ".{0,99}"
"""A prefix for patterns that may start up to 99 characters into a label's or annotation's key."""

# The first pattern that matches a field's path wins. So a rule for a particular label or annotation
# must precede the `METADATA` rows, and those precede `IMAGE`, as a label can be named `image`.
_FIELD_PATTERNS: tuple[tuple[Impact, re.Pattern[str]], ...] = tuple(
    (impact, re.compile(path))
    for impact, path in (
        # Exposure and isolation: `nginx.ingress.kubernetes.io/auth-url`.
        (Impact.ACCESS, _METADATA_KEY + r"(?:ingress\.|load-balancer|pod-security|apparmor)"),
        (Impact.ACCESS, r"^spec\.(?:loadBalancerSourceRanges|externalIPs)\b"),
        # Permissions: `eks.amazonaws.com/role-arn`.
        (Impact.ACCESS, _METADATA_KEY + r"(?:aggregate-to-|role-arn|iam\.|workload\.identity)"),
        # Sidecars: `linkerd.io/inject`.
        (Impact.WORKLOAD, _METADATA_KEY + r"(?:istio-injection|/inject\b)"),
        # Protection from deletion: `helm.sh/resource-policy`.
        (Impact.CONFIGURATION, _METADATA_KEY + r"/(?:resource-policy|sync-options|prune)\b"),
        # A CRD's schema is minor, but a version that is no longer served isn't.
        (Impact.SCHEMA, r"^spec\.versions\[\w*\]\.schema\b"),
        (
            Impact.CONFIGURATION,
            r"^spec\.conversion\b|^(?:spec\.versions\[\w*\]\.)?(?:served|storage)$",
        ),
        # All other labels and annotations, and their Terraform equivalents.
        (Impact.METADATA, _METADATA),
        (Impact.METADATA, rf"^(?:{'|'.join(TAG_ATTRIBUTES)})\b|^tag\[|^description$"),
        (Impact.IMAGE, r"(?:^|\.)(?:image|ami|image_id|image_uri)$"),
    )
)
_WORD_START = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")


RANKS = {impact: rank for rank, impact in enumerate(Impact)}
"""The position of each impact in a report, the worst first."""
# Offsets for sorting between one rank and the next.
_LAST_IN_RANK = 0.5
_AFTER_RANK = 0.75
DENIAL_RANK = RANKS[Impact.RECREATION] + _AFTER_RANK
"""Policy denials and errors sort after all `RECREATION` changes, and before `ACCESS`."""
MINOR_RANK = RANKS[Impact.SCHEMA]
"""`SCHEMA` and all less dangerous changes are minor: reports collapse and truncate them first."""


def determine_impact(change: ResourceChange, fields: Iterable[FieldChange] = ()) -> Impact:
    """Return the impact of a change, ranking an update by `fields`, or else by its kind.

    `fields` is separate from `change.fields`, so that `raise_impact` can pass the unmasked ones.
    """
    if change.is_forgotten:  # `RECREATION` also covers objects that are no longer managed
        return Impact.RECREATION
    if change.action is Action.NO_OP:
        return Impact.NONE

    holds_data = _holds_data(change)
    if is_destructive(change):
        loses_data = holds_data and not change.keeps_external_resource
        return Impact.DATA_LOSS if loses_data else Impact.DELETION

    # A deletion that isn't destructive leaves the object in the cluster, as with `prune: false`.
    is_left_behind = change.action is Action.DELETE and not change.is_regenerated
    if is_left_behind or change.immutable_fields:
        impact = Impact.RECREATION
    else:
        impact = _find_worst_impact(change.kind, fields)

    # A hook's Job is minor, but its PersistentVolumeClaim or ClusterRole isn't.
    is_minor_hook = change.hook_phases and not holds_data and impact is not Impact.ACCESS
    return Impact.HOOK if is_minor_hook else impact


def _holds_data(change: ResourceChange) -> bool:
    kind = qualify_kind(change)  # a `Cluster` may or may not be a database
    return bool(_STATEFUL_KIND.search(kind)) and not _STORAGE_SETTING_KIND.search(kind)


def get_impact(change: ResourceChange) -> Impact:
    """Return the stored impact of a change, or derive one from its kind and action."""
    return change.impact or determine_impact(change)


def raise_impact(change: ResourceChange, real_fields: Sequence[FieldChange]) -> ResourceChange:
    """Raise the impact of a masked update to that of its unmasked fields, if that is worse.

    Masking also hides secret values in paths. An author could put the text `role-arn` in a Secret,
    so that a change to the `eks.amazonaws.com/role-arn` annotation ranks as plain metadata.
    """
    if change.action is not Action.MODIFY or not real_fields:
        return change
    impact = determine_impact(change, real_fields)
    return replace(change, impact=impact) if RANKS[impact] < RANKS[get_impact(change)] else change


def rank_by_risk(change: ResourceChange) -> float:
    """Return a sort key: the most dangerous impact first, and within an impact, additions last.

    Scaling a workload to 0 stops it as a deletion does, so it follows the deletions.
    """
    if scales_to_zero(change):
        return RANKS[Impact.DELETION] + _LAST_IN_RANK
    return RANKS[get_impact(change)] + (_LAST_IN_RANK if change.action is Action.ADD else 0)


def rank_fields(kind: str, fields: Iterable[FieldChange]) -> int:
    """Return the rank of the most dangerous field, or that of `kind` if there are no fields."""
    return RANKS[_find_worst_impact(kind, fields)]


def _find_worst_impact(kind: str, fields: Iterable[FieldChange]) -> Impact:
    kind_impact = classify_kind(kind)
    impacts = (classify_field(field, kind_impact) for field in fields)
    return min(impacts, key=lambda impact: RANKS[impact], default=kind_impact)


@lru_cache(maxsize=1024)
def classify_kind(kind: str) -> Impact:
    """Return the default impact of a change to this Kubernetes kind or Terraform type."""
    name = _to_snake_case(kind)
    impacts = (impact for impact, pattern in _KIND_PATTERNS.items() if pattern.search(name))
    return next(impacts, Impact.CONFIGURATION)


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


def qualify_kind(change: ResourceChange) -> str:
    """Return the kind in snake case. Prefix a generic kind with the start of its API group.

    >>> api_version = "postgresql.cnpg.io/v1"
    >>> qualify_kind(ResourceChange("Cluster", "db", Action.ADD, api_version=api_version))
    'postgresql_cluster'
    """
    kind = _to_snake_case(change.kind)
    product = change.api_version.partition(".")[0]
    return f"{product}_{kind}" if kind in ("cluster", "instance") else kind


@lru_cache(maxsize=1024)
def _to_snake_case(kind: str) -> str:
    """Convert a Kubernetes kind to the style of Terraform's types, such as `network_policy`."""
    return _WORD_START.sub("_", kind).lower()


def is_destructive(change: ResourceChange) -> bool:
    """Return whether an object is deleted or replaced.

    An object that is kept, or that kustomize regenerates under a new name, doesn't count.
    """
    return change.effect in (Effect.DELETED, Effect.RECREATED) and not change.is_regenerated


def scales_to_zero(change: ResourceChange) -> bool:
    """Return whether an update sets the replicas of a workload to 0."""
    return change.effect is Effect.UPDATED and any(map(sets_zero_replicas, change.fields))


def sets_zero_replicas(field: FieldChange) -> bool:
    """Return whether `spec.replicas` becomes 0."""
    return field.path == "spec.replicas" and field.new in (0, "0") and field.old not in (0, "0")


def changes_image(field: FieldChange) -> bool:
    """Return whether the field replaces one image with another."""
    has_images = all(value and isinstance(value, str) for value in (field.old, field.new))
    return has_images and not field.text_line and _classify_path(field.path) is Impact.IMAGE


def is_metadata(path: str) -> bool:
    """Return whether a field is only a label, annotation, tag or description.

    Labels and annotations with a known effect, such as `istio-injection`, don't count.
    """
    return _classify_path(path) is Impact.METADATA
