"""What a plan doesn't say about the common resource types of AWS, Google Cloud and Azure."""

from collections.abc import Mapping
from typing import Final, NamedTuple


class ResourceType(NamedTuple):
    """`name` is the attribute for which the API refuses a duplicate.

    A type `is_routine` if replacing an object is the normal way to publish a new version of it.
    """

    name: str = ""
    has_data: bool = False
    is_routine: bool = False


_NAMED: Final = ResourceType("name")
_NAMED_DATA: Final = ResourceType("name", has_data=True)
_DATA: Final = ResourceType(has_data=True)
_ROUTINE: Final = ResourceType(is_routine=True)
_TYPES: Final[Mapping[str, ResourceType]] = {
    "aws_api_gateway_deployment": _ROUTINE,
    "aws_autoscaling_group": _NAMED,
    "aws_batch_job_definition": _ROUTINE,
    "aws_cloudwatch_log_group": _NAMED_DATA,
    "aws_cognito_user_pool": _DATA,
    "aws_db_instance": ResourceType("identifier", has_data=True),
    "aws_db_parameter_group": _NAMED,
    "aws_db_subnet_group": _NAMED,
    "aws_docdb_cluster": ResourceType("cluster_identifier", has_data=True),
    "aws_dynamodb_table": _NAMED_DATA,
    "aws_ebs_volume": _DATA,
    "aws_ecr_repository": _NAMED_DATA,
    "aws_ecs_task_definition": _ROUTINE,
    "aws_efs_file_system": _DATA,
    "aws_eks_cluster": _NAMED,
    "aws_elasticache_replication_group": ResourceType("replication_group_id", has_data=True),
    "aws_iam_instance_profile": _NAMED,
    "aws_iam_policy": _NAMED,
    "aws_iam_role": _NAMED,
    "aws_iam_user": _NAMED,
    "aws_kms_key": _DATA,
    "aws_lambda_function": ResourceType("function_name"),
    "aws_lambda_layer_version": _ROUTINE,
    "aws_launch_configuration": ResourceType("name", is_routine=True),
    "aws_launch_template": _NAMED,
    "aws_lb": _NAMED,
    "aws_lb_target_group": _NAMED,
    "aws_opensearch_domain": ResourceType("domain_name", has_data=True),
    "aws_rds_cluster": ResourceType("cluster_identifier", has_data=True),
    "aws_redshift_cluster": ResourceType("cluster_identifier", has_data=True),
    "aws_s3_bucket": ResourceType("bucket", has_data=True),
    "aws_secretsmanager_secret": _NAMED_DATA,
    "aws_security_group": _NAMED,
    "aws_sqs_queue": _DATA,
    "azurerm_cosmosdb_account": _NAMED_DATA,
    "azurerm_key_vault": _NAMED_DATA,
    "azurerm_kubernetes_cluster": _NAMED,
    "azurerm_managed_disk": _NAMED_DATA,
    "azurerm_mssql_database": _NAMED_DATA,
    "azurerm_mysql_flexible_server": _NAMED_DATA,
    "azurerm_network_security_group": _NAMED,
    "azurerm_postgresql_flexible_server": _NAMED_DATA,
    "azurerm_resource_group": _NAMED,
    "azurerm_storage_account": _NAMED_DATA,
    "azurerm_storage_container": _DATA,
    "google_bigquery_dataset": ResourceType("dataset_id", has_data=True),
    "google_bigquery_table": _DATA,
    "google_compute_disk": _NAMED_DATA,
    "google_compute_firewall": _NAMED,
    "google_compute_instance": _NAMED,
    "google_compute_instance_template": ResourceType("name", is_routine=True),
    "google_container_cluster": _NAMED,
    "google_container_node_pool": _NAMED,
    "google_filestore_instance": _NAMED_DATA,
    "google_redis_instance": _NAMED_DATA,
    "google_service_account": ResourceType("account_id"),
    "google_spanner_database": _NAMED_DATA,
    "google_sql_database": _NAMED_DATA,
    "google_sql_database_instance": _NAMED_DATA,
    "google_storage_bucket": _NAMED_DATA,
    "local_file": _ROUTINE,
    "null_resource": _ROUTINE,
    "time_sleep": _ROUTINE,
}
NAME_SCOPES: Final = (
    *("region", "vpc_id", "project", "location", "zone", "cluster", "instance"),
    *("resource_group_name", "server_id"),
)
"""A name has to be unique only among the objects that agree in these attributes."""
PROTECTIONS: Final[Mapping[str, object]] = {
    "deletion_protection": True,
    "deletion_protection_enabled": True,
    "enable_deletion_protection": True,
    "deletion_policy": "PREVENT",
}
"""With one of these values in the state, the provider or the API refuses to delete an object."""


def get_resource_type(name: str) -> ResourceType:
    """Return what is known about a type, which may be nothing."""
    return _TYPES.get(name, ResourceType())
