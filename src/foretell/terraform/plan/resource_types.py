"""Facts about common resource types of AWS, Google Cloud and Azure that a plan doesn't contain.

The tables list which names must be unique, and which objects hold data or are protected from
deletion. Long lists of types are strings, split at whitespace.

An attribute in a nested block is written as a path, such as `settings.tier`. `make check-providers`
looks up every type and attribute of this module in the schemas of the real providers.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple


class UniqueName(NamedTuple):
    """An attribute whose value the cloud's API requires to be unique.

    Attributes:
        attribute: The attribute that holds the name, such as `bucket`.
        scopes: Attributes such as `region`. Objects that differ in one of them may share a name.
    """

    attribute: str
    scopes: tuple[str, ...] = ()


_IN_REGION: Final = ("region",)
_IN_PROJECT: Final = ("project",)
_IN_GROUP: Final = ("resource_group_name",)
_TYPES_BY_UNIQUE_NAME: Final = {
    UniqueName("name"): """
        aws_iam_instance_profile aws_iam_policy aws_iam_role aws_iam_user
        azurerm_container_registry azurerm_cosmosdb_account azurerm_eventhub_namespace
        azurerm_key_vault azurerm_linux_function_app azurerm_linux_web_app azurerm_mssql_server
        azurerm_mysql_flexible_server azurerm_postgresql_flexible_server azurerm_redis_cache
        azurerm_resource_group azurerm_servicebus_namespace azurerm_storage_account
        azurerm_windows_function_app azurerm_windows_web_app
        google_storage_bucket""",
    UniqueName("bucket"): "aws_s3_bucket",
    UniqueName("project_id"): "google_project",
    UniqueName("name", _IN_REGION): """
        aws_autoscaling_group aws_cloudwatch_log_group aws_db_parameter_group aws_db_subnet_group
        aws_dynamodb_table aws_ecr_repository aws_eks_cluster aws_launch_configuration
        aws_launch_template aws_lb aws_lb_target_group aws_secretsmanager_secret""",
    UniqueName("name", (*_IN_REGION, "vpc_id")): "aws_security_group",
    UniqueName("cluster_identifier", _IN_REGION): """
        aws_docdb_cluster aws_rds_cluster aws_redshift_cluster""",
    UniqueName("function_name", _IN_REGION): "aws_lambda_function",
    UniqueName("identifier", _IN_REGION): "aws_db_instance",
    UniqueName("name", _IN_GROUP): """
        azurerm_kubernetes_cluster azurerm_managed_disk azurerm_network_security_group""",
    UniqueName("name", _IN_PROJECT): """
        google_compute_firewall google_compute_instance_template google_sql_database_instance""",
    UniqueName("name", (*_IN_PROJECT, "zone")): "google_compute_disk google_compute_instance",
    UniqueName("name", (*_IN_PROJECT, "location")): "google_container_cluster",
    UniqueName("name", (*_IN_PROJECT, "location", "cluster")): "google_container_node_pool",
    UniqueName("account_id", _IN_PROJECT): "google_service_account",
    UniqueName("dataset_id", _IN_PROJECT): "google_bigquery_dataset",
}
UNIQUE_NAMES: Final = {
    kind: name for name, text in _TYPES_BY_UNIQUE_NAME.items() for kind in text.split()
}
"""The unique name of each resource type that has one."""
NAME_SCOPES: Final = tuple(
    sorted({scope for name in _TYPES_BY_UNIQUE_NAME for scope in name.scopes})
)
"""The scopes of all types together: `region`, `project`, `zone` and so on."""

_WITH_DATA: Final = """
    aws_backup_vault aws_cloudwatch_log_group aws_codeartifact_repository aws_codecommit_repository
    aws_cognito_user_pool aws_db_cluster_snapshot aws_db_instance aws_db_snapshot aws_docdb_cluster
    aws_docdbelastic_cluster aws_dsql_cluster aws_dynamodb_table aws_ebs_snapshot aws_ebs_volume
    aws_ecr_repository aws_ecrpublic_repository aws_efs_file_system aws_elasticache_cluster
    aws_elasticache_replication_group aws_elasticache_serverless_cache aws_elasticsearch_domain
    aws_fsx_lustre_file_system aws_fsx_ontap_file_system aws_fsx_ontap_volume
    aws_fsx_openzfs_file_system aws_fsx_openzfs_volume aws_fsx_windows_file_system aws_glacier_vault
    aws_keyspaces_keyspace aws_keyspaces_table aws_kinesis_stream aws_kms_external_key aws_kms_key
    aws_lightsail_database aws_memorydb_cluster aws_mq_broker aws_msk_cluster
    aws_msk_serverless_cluster aws_neptune_cluster aws_neptunegraph_graph aws_opensearch_domain
    aws_opensearchserverless_collection aws_prometheus_workspace aws_qldb_ledger aws_rds_cluster
    aws_redshift_cluster aws_redshiftserverless_namespace aws_s3_bucket aws_s3_directory_bucket
    aws_s3tables_table aws_s3tables_table_bucket aws_secretsmanager_secret aws_sqs_queue
    aws_timestreamwrite_database aws_timestreamwrite_table

    azurerm_container_registry azurerm_cosmosdb_account azurerm_cosmosdb_cassandra_keyspace
    azurerm_cosmosdb_cassandra_table azurerm_cosmosdb_gremlin_database
    azurerm_cosmosdb_gremlin_graph azurerm_cosmosdb_mongo_collection azurerm_cosmosdb_mongo_database
    azurerm_cosmosdb_postgresql_cluster azurerm_cosmosdb_sql_container azurerm_cosmosdb_sql_database
    azurerm_cosmosdb_table azurerm_data_protection_backup_vault azurerm_eventhub
    azurerm_eventhub_namespace azurerm_key_vault azurerm_key_vault_certificate azurerm_key_vault_key
    azurerm_key_vault_secret azurerm_kusto_cluster azurerm_kusto_database
    azurerm_log_analytics_workspace azurerm_managed_disk azurerm_managed_redis azurerm_mongo_cluster
    azurerm_mssql_database azurerm_mssql_managed_database azurerm_mssql_managed_instance
    azurerm_mssql_server azurerm_mysql_flexible_database azurerm_mysql_flexible_server
    azurerm_netapp_volume azurerm_postgresql_database azurerm_postgresql_flexible_server
    azurerm_postgresql_flexible_server_database azurerm_postgresql_server
    azurerm_recovery_services_vault azurerm_redis_cache azurerm_resource_group
    azurerm_search_service azurerm_servicebus_namespace azurerm_servicebus_queue azurerm_snapshot
    azurerm_storage_account azurerm_storage_container azurerm_storage_data_lake_gen2_filesystem
    azurerm_storage_queue azurerm_storage_share azurerm_storage_table azurerm_synapse_sql_pool

    google_alloydb_cluster google_artifact_registry_repository google_backup_dr_backup_vault
    google_bigquery_dataset google_bigquery_table google_bigtable_instance google_bigtable_table
    google_compute_disk google_compute_region_disk google_compute_snapshot google_filestore_instance
    google_firestore_database google_healthcare_dataset google_kms_crypto_key
    google_managed_kafka_cluster google_managed_kafka_topic google_memorystore_instance
    google_netapp_volume google_project google_pubsub_subscription google_redis_cluster
    google_redis_instance google_secret_manager_regional_secret google_secret_manager_secret
    google_sourcerepo_repository google_spanner_database google_spanner_instance google_sql_database
    google_sql_database_instance google_storage_bucket"""
DATA_TYPES: Final = frozenset(_WITH_DATA.split())
"""Deleting such an object deletes data that the configuration can't create again."""
COPY_MARKERS: Final[Mapping[str, tuple[str, ...]]] = {
    "aws_db_instance": ("replicate_source_db",),
    "google_bigquery_table": ("view", "materialized_view", "external_data_configuration"),
    "google_sql_database_instance": ("master_instance_name",),
}
"""By type, the attributes that mark a replica or a view, whose deletion loses no data."""
RETENTIONS: Final[Mapping[str, tuple[object, ...]]] = {
    "deletion_policy": ("ABANDON",),
    "skip_destroy": (True,),
}
"""With one of these values in the state, the provider only forgets an object that is destroyed."""
PROTECTIONS: Final[Mapping[str, tuple[object, ...]]] = {
    "delete_protection": (True,),
    "delete_protection_state": ("DELETE_PROTECTION_ENABLED",),
    "deletion_policy": ("PREVENT",),
    "deletion_protected": (True,),
    "deletion_protection": (True, "ACTIVE", "ENABLED", "PROTECTED"),
    "deletion_protection_enabled": (True,),
    "enable_deletion_protection": (True,),
    "enable_drop_protection": (True,),
    "settings.deletion_protection_enabled": (True,),
    "termination_protection": (True,),
    "termination_protection_enabled": (True,),
}
"""With one of these values in the state, the provider or the API refuses to delete an object."""

FINAL_SNAPSHOT: Final = "final_snapshot_identifier"
SKIP_FINAL_SNAPSHOT: Final = "skip_final_snapshot"
SNAPSHOT_TYPES: Final = frozenset(
    {
        "aws_db_instance",
        "aws_docdb_cluster",
        "aws_neptune_cluster",
        "aws_rds_cluster",
        "aws_redshift_cluster",
    }
)
"""To be deleted, such an object needs FINAL_SNAPSHOT or SKIP_FINAL_SNAPSHOT."""

_ROUTINE: Final = """
    aws_api_gateway_deployment aws_batch_job_definition aws_ecs_task_definition
    aws_lambda_layer_version aws_launch_configuration google_compute_instance_template
    local_file null_resource time_sleep"""
ROUTINE_TYPES: Final = frozenset(_ROUTINE.split())
"""Replacing such an object is the normal way to publish a new version of it."""


def _list_values(values: Any, path: str) -> list[Any]:
    """Return the values at an attribute's path. Lists and repeated blocks are flattened.

    >>> _list_values({"rule": [{"ports": [80, 443]}, {"ports": None}]}, "rule.ports")
    [80, 443]
    """
    level = [values]
    for name in path.split("."):
        children = [parent.get(name) for parent in level if isinstance(parent, dict)]
        level = []
        for child in children:
            if isinstance(child, list):
                level.extend(child)
            else:
                level.append(child)
    return [value for value in level if value is not None]


def find_matches(values: Any, table: Mapping[str, tuple[object, ...]]) -> list[tuple[str, Any]]:
    """Return each attribute of a table that has one of its listed values, with that value."""
    matches = []
    for path, listed in table.items():
        matches += [(path, value) for value in _list_values(values, path) if value in listed]
    return matches
