terraform {
  backend "local" {}
}

variable "size" {
  type = string
}

# Stands in for a real database, so the example needs no provider.
resource "terraform_data" "database" {
  input = {
    size        = var.size
    backup_days = 7
  }
}
