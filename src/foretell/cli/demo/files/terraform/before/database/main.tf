# `terraform_data` stands in for a cloud provider's resource, so the demo needs no account.
# For the same reason, the state is a file in this directory. Never commit a real state.
# Nothing applies the new size, so every plan of this stack shows it.
variable "instance_class" {
  type = string
}

resource "terraform_data" "database" {
  input = var.instance_class
}
