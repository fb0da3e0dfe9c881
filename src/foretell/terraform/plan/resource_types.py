"""What a plan doesn't say about the common resource types of AWS, Google Cloud and Azure."""

from collections.abc import Mapping
from typing import Final

_TYPES_BY_NAME: Final = {
    "name": """
        aws_autoscaling_group aws_cloudwatch_log_group aws_db_parameter_group aws_db_subnet_group
        aws_dynamodb_table aws_ecr_repository aws_eks_cluster aws_iam_instance_profile
        aws_iam_policy aws_iam_role aws_iam_user aws_launch_configuration aws_launch_template aws_lb
        aws_lb_target_group aws_secretsmanager_secret aws_security_group
        azurerm_cosmosdb_account azurerm_key_vault azurerm_kubernetes_cluster azurerm_managed_disk
        azurerm_network_security_group azurerm_resource_group azurerm_storage_account
        google_compute_disk google_compute_firewall google_compute_instance
        google_compute_instance_template google_container_cluster google_container_node_pool
        google_sql_database_instance google_storage_bucket""",
    "account_id": "google_service_account",
    "bucket": "aws_s3_bucket",
    "cluster_identifier": "aws_docdb_cluster aws_rds_cluster aws_redshift_cluster",
    "function_name": "aws_lambda_function",
    "identifier": "aws_db_instance",
}
UNIQUE_NAMES: Final = {kind: name for name, text in _TYPES_BY_NAME.items() for kind in text.split()}
"""By type: the attribute for which the API refuses a duplicate."""
_SCOPES: Final = "region vpc_id project location zone cluster resource_group_name"
NAME_SCOPES: Final = frozenset(_SCOPES.split())
"""A name has to be unique only among the objects that agree in these attributes."""
_WITH_DATA: Final = """
    aws_cloudwatch_log_group aws_cognito_user_pool aws_db_instance aws_docdb_cluster
    aws_dynamodb_table aws_ebs_volume aws_ecr_repository aws_efs_file_system
    aws_elasticache_replication_group aws_kms_key aws_opensearch_domain aws_rds_cluster
    aws_redshift_cluster aws_s3_bucket aws_secretsmanager_secret aws_sqs_queue
    azurerm_cosmosdb_account azurerm_key_vault azurerm_managed_disk azurerm_mssql_database
    azurerm_mysql_flexible_server azurerm_postgresql_flexible_server azurerm_storage_account
    google_bigquery_dataset google_bigquery_table google_compute_disk google_filestore_instance
    google_redis_instance google_spanner_database google_sql_database google_sql_database_instance
    google_storage_bucket"""
DATA_TYPES: Final = frozenset(_WITH_DATA.split())
_ROUTINE: Final = """
    aws_api_gateway_deployment aws_batch_job_definition aws_ecs_task_definition
    aws_lambda_layer_version aws_launch_configuration google_compute_instance_template
    local_file null_resource time_sleep"""
ROUTINE_TYPES: Final = frozenset(_ROUTINE.split())
"""Replacing such an object is the normal way to publish a new version of it."""
PROTECTIONS: Final[Mapping[str, object]] = {
    "deletion_protection": True,
    "deletion_protection_enabled": True,
    "enable_deletion_protection": True,
    "deletion_policy": "PREVENT",
}
"""With one of these values in the state, the provider or the API refuses to delete an object."""
