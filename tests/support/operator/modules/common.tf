# The start of both test modules. `Scenario` appends `local.cloud`: facts that aren't inputs.
variable "captf_contract" {}
variable "captf_cluster" {}
variable "captf_object" {}
variable "captf_tags" {}
variable "size" {}

locals {
  # timestamp() is unknown while planning, so a condition on this value fails only in the apply.
  apply_outage = timestamp() == "" ? "unreachable" : local.cloud.outage
}

# The other resources depend on this one, so an outage stops their creation and updates.
resource "terraform_data" "account" {
  lifecycle {
    precondition {
      condition     = local.cloud.outage != "plan"
      error_message = "The cloud is down."
    }
    precondition {
      condition     = local.apply_outage != "apply"
      error_message = "The cloud is down."
    }
  }
}
