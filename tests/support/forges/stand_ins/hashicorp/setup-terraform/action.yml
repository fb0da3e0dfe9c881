name: Stand-in for hashicorp/setup-terraform
description: Do nothing. A test that needs Terraform sets FORETELL_TERRAFORM.
runs:
  using: composite
  steps:
    - shell: bash
      run: "true"
