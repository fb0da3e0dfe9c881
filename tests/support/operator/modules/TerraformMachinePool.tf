variable "captf_cluster_outputs" {}
variable "machinepool_name" {}
variable "autoscaling" {}
variable "failure_domains" {}
variable "cluster_failure_domains" {}
variable "node_labels" {}
variable "replicas" {}
variable "kubernetes_version" {}
variable "bootstrap_data" { sensitive = true }
variable "bootstrap_format" {}

resource "terraform_data" "machines" {
  input            = [var.kubernetes_version, sha256(var.bootstrap_data), var.captf_cluster_outputs]
  triggers_replace = var.captf_cluster_outputs.network
  depends_on       = [terraform_data.account]

  lifecycle {
    create_before_destroy = true
    postcondition {
      condition     = local.apply_outage != "apply-end"
      error_message = "The machines didn't start."
    }
  }
}
