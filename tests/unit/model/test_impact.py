"""The impact of a change determines its rank in a report."""

from typing import Any

import pytest
import yaml

from foretell.frozen import replace
from foretell.kubernetes.diff import compare
from foretell.model.results.change import Action, Impact, ResourceChange
from foretell.model.results.change_summary import assess_change
from foretell.model.results.images import list_new_images
from foretell.model.results.impact import determine_impact, rank_by_risk
from foretell.text.diff.fields import LocatedValue, find_field_changes


def make_update(kind: str, before: str, after: str, **facts: Any) -> ResourceChange:
    fields = find_field_changes(
        LocatedValue(yaml.safe_load(before)), LocatedValue(yaml.safe_load(after))
    )
    return assess_change(ResourceChange(kind, "x", Action.MODIFY, fields=fields, **facts))


@pytest.mark.parametrize(
    ("kind", "impact"),
    [
        ("PersistentVolumeClaim", Impact.DATA_LOSS),
        ("CustomResourceDefinition", Impact.DATA_LOSS),
        ("Namespace", Impact.DATA_LOSS),
        ("StatefulSet", Impact.DATA_LOSS),
        ("aws_rds_cluster", Impact.DATA_LOSS),
        ("aws_db_instance", Impact.DATA_LOSS),
        ("azurerm_storage_account", Impact.DATA_LOSS),
        ("google_storage_bucket", Impact.DATA_LOSS),
        ("aws_elasticache_replication_group", Impact.DATA_LOSS),
        ("aws_elasticache_subnet_group", Impact.DELETION),
        ("aws_s3_bucket_policy", Impact.DELETION),
        ("StorageClass", Impact.DELETION),
        ("Deployment", Impact.DELETION),
    ],
)
def test_a_delete_ranks_by_what_is_lost(kind: str, impact: Impact) -> None:
    change = ResourceChange(kind, "x", Action.DELETE)
    assert determine_impact(change) is impact
    assert determine_impact(replace(change, action=Action.REPLACE)) is impact
    assert determine_impact(replace(change, is_kept=True)) is Impact.RECREATION


@pytest.mark.parametrize(
    ("change", "impact", "summary"),
    [
        (
            make_update("Deployment", "spec:\n  replicas: 3\n", "spec:\n  replicas: 1\n"),
            Impact.WORKLOAD,
            "replicas 3 → 1",
        ),
        (
            make_update(
                "Deployment", "spec:\n  a: 1\n  image: x:1\n", "spec:\n  a: 2\n  image: x:2\n"
            ),
            Impact.IMAGE,
            "image x:1 → x:2 and 1 more",
        ),
        (
            make_update(
                "NetworkPolicy", "spec:\n  cidr: 10.0.0.0/8\n", "spec:\n  cidr: 0.0.0.0/0\n"
            ),
            Impact.ACCESS,
            "cidr 10.0.0.0/8 → 0.0.0.0/0",
        ),
        (
            make_update("Service", "spec:\n  type: ClusterIP\n", "spec:\n  type: LoadBalancer\n"),
            Impact.ACCESS,
            "type ClusterIP → LoadBalancer",
        ),
        (
            make_update(
                "ConfigMap", "metadata:\n  labels:\n    v: 1\n", "metadata:\n  labels: {}\n"
            ),
            Impact.METADATA,
            "labels.v removed (was 1)",
        ),
        (
            make_update("aws_sqs_queue", "tags: {git: a}", "tags: {git: b}"),
            Impact.METADATA,
            "git a → b",
        ),
        (
            make_update("Secret", "key: (sensitive value)\n", "key: (sensitive value, changed)\n"),
            Impact.CONFIGURATION,
            "key changes",
        ),
        (make_update("Job", "a: 1\n", "a: 2\n", hook_phases=("test",)), Impact.HOOK, "a 1 → 2"),
    ],
)
def test_an_update_ranks_by_its_fields(
    change: ResourceChange, impact: Impact, summary: str
) -> None:
    assert (change.impact, change.summary) == (impact, summary)


def test_a_change_of_another_agent_has_a_rank() -> None:
    deleted = ResourceChange("Deployment", "x", Action.DELETE)
    added = ResourceChange("Deployment", "x", Action.ADD)
    assert rank_by_risk(deleted) < rank_by_risk(added)


@pytest.mark.parametrize(
    ("before", "after", "images"),
    [
        ("quay.io/prometheus:v3.8.0", "quay.io/prometheus:v3.14.0", "prometheus v3.8.0 → v3.14.0"),
        ("localhost:5000/web", "localhost:5000/web:2", "web latest → 2"),
        ("a.io/web:1", "b.io/web:1", "a.io/web:1 → b.io/web:1"),
        ("nginx:1", "caddy:2", "nginx 1 → caddy 2"),
        ("a.io/web:1@sha256:0a", "a.io/web:1@sha256:1b", "web:1 sha256:0a → sha256:1b"),
    ],
)
def test_lists_new_images(before: str, after: str, images: str) -> None:
    sides = (f"containers:\n- image: {image}\n  name: c\n" for image in (before, after))
    assert [*list_new_images(make_update("Deployment", *sides))] == [images]


def test_lists_images_in_arguments() -> None:
    sides = (f"args:\n- --sidecar=quay.io/a/reloader:v{number}\n" for number in (1, 2))
    assert [*list_new_images(make_update("Deployment", *sides))] == ["reloader v1 → v2"]


def test_an_annotation_that_opens_an_ingress_is_not_metadata() -> None:
    text = "metadata:\n  annotations:\n    nginx.ingress.kubernetes.io/whitelist-source-range: {}\n"
    assert (
        make_update("Ingress", *map(text.format, ("10.0.0.0/8", "0.0.0.0/0"))).impact
        is Impact.ACCESS
    )


@pytest.mark.slow
def test_a_version_that_is_no_longer_served_outranks_many_schema_changes() -> None:
    schema = "".join(f"      field{number}: {{0}}\n" for number in range(1_100))
    text = f"spec:\n  versions:\n  - name: v1\n    schema:\n{schema}    served: {{0}}\n"
    change = make_update("CustomResourceDefinition", text.format("true"), text.format("false"))
    assert change.impact is Impact.CONFIGURATION
    assert change.summary.startswith("served true → false")


@pytest.mark.parametrize("action", [Action.DELETE, Action.REPLACE])
def test_a_volume_loses_its_data_even_if_it_is_a_hook(action: Action) -> None:
    change = ResourceChange("PersistentVolumeClaim", "x", action, hook_phases=("post-upgrade",))
    assert determine_impact(change) is Impact.DATA_LOSS


@pytest.mark.parametrize(
    ("kind", "new_name", "impact"),
    [
        ("ConfigMap", "x-fghkmt2456", Impact.CONFIGURATION),
        ("ConfigMap", "y-fghkmt2456", Impact.DELETION),
        ("PersistentVolumeClaim", "x-fghkmt2456", Impact.DATA_LOSS),
    ],
)
def test_only_a_regenerated_config_map_is_not_a_deletion(
    kind: str, new_name: str, impact: Impact
) -> None:
    text = f"apiVersion: v1\nkind: {kind}\nmetadata:\n  name: {{}}\ndata:\n  a: b\n"
    changes = compare(text.format("x-2456789bcd"), text.format(new_name)).changes
    assert [change.impact for change in changes if change.action is Action.DELETE] == [impact]


@pytest.mark.parametrize("note", ["kept", "forget", "hook: test", "renamed to x"])
def test_a_note_is_never_read_as_a_fact(note: str) -> None:
    change = ResourceChange("ConfigMap", "x", Action.DELETE, notes=(note,))
    assert determine_impact(change) is Impact.DELETION


@pytest.mark.parametrize(
    ("key", "impact"),
    [
        ("eks.amazonaws.com/role-arn", Impact.ACCESS),
        ("rbac.authorization.k8s.io/aggregate-to-view", Impact.ACCESS),
        ("istio-injection", Impact.WORKLOAD),
        ("helm.sh/resource-policy", Impact.CONFIGURATION),
    ],
)
def test_metadata_with_an_effect_is_not_minor(key: str, impact: Impact) -> None:
    sides = (f"metadata:\n  annotations:\n    {key}: {value}\n" for value in "ab")
    assert make_update("Thing", *sides).impact is impact


@pytest.mark.parametrize(
    ("before", "after", "summary"),
    [
        ("ingress: []", "ingress:\n- {}", "{} added to ingress"),
        ("verbs:\n- get", "verbs:\n- get\n- delete", "delete added to verbs"),
        ("verbs:\n- get\n- delete", "verbs:\n- get", "delete removed from verbs"),
        ("rules:\n- allow\n- deny", "rules:\n- deny\n- allow", "rules reordered"),
        ("users:\n- name: a", "users:\n- name: a\n- name: b", "b added to users"),
        ("host: a", 'host: ""', 'host a → ""'),
        ("data:\n  metadata:\n    labels: a", "data:\n  metadata:\n    labels: b", "labels a → b"),
    ],
)
def test_a_label_does_not_hide_another_field(before: str, after: str, summary: str) -> None:
    text = "metadata:\n  labels:\n    v: {}\n{}\n"
    change = make_update("NetworkPolicy", text.format(1, before), text.format(2, after))
    assert (change.impact, change.summary) == (Impact.ACCESS, summary)


def test_new_load_balancers_and_the_permissions_of_hooks_rank_as_access() -> None:
    service = "{apiVersion: v1, kind: Service, metadata: {name: x}, spec: {type: LoadBalancer}}"
    assert [change.impact for change in compare("", service).changes] == [Impact.ACCESS]
    assert (
        make_update("ClusterRole", "a: 1\n", "a: 2\n", hook_phases=("pre-upgrade",)).impact
        is Impact.ACCESS
    )
