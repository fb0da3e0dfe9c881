"""The settings of the `terraform-cloud` and `tfe` agents."""

from pydantic import BaseModel


class TerraformCloudSettings(BaseModel):
    """A server sends tokens only to these hosts."""

    terraform_cloud_hosts: tuple[str, ...] = ("app.terraform.io", "app.eu.terraform.io")
