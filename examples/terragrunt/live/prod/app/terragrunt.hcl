include "root" {
  path = find_in_parent_folders("root.hcl")
}

terraform {
  source = "../../../modules/app"
}

dependency "network" {
  config_path = "../network"
}

inputs = {
  allowed_cidr = dependency.network.outputs.cidr
}
