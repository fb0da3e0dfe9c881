variable "control_plane_endpoint" {}
variable "control_plane_initialized" {}
variable "kubernetes_version" {}
variable "cluster_network" {}

resource "terraform_data" "server" {
  input      = coalesce(local.cloud.size, var.size)
  depends_on = [terraform_data.account]
}

resource "terraform_data" "disk" {
  count      = local.cloud.disks
  depends_on = [terraform_data.account]
}

output "exports" {
  value = local.cloud.exports
}
