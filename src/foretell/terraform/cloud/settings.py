"""The settings of the `terraform-cloud` and `tfe` agents."""

from pydantic import BaseModel


class TerraformCloudSettings(BaseModel):
    """On a Foretell server, the agents send their API token only to `terraform_cloud_hosts`."""

    terraform_cloud_hosts: tuple[str, ...] = ("app.terraform.io", "app.eu.terraform.io")
    """The hosts to which a server may send an HCP Terraform token. If you use Terraform Enterprise,
    add its host."""
