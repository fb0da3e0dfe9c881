variable "allowed_cidr" {
  type = string
}

resource "terraform_data" "firewall" {
  input = var.allowed_cidr
}
