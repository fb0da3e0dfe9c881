"""The settings that all agents for Terraform share."""

from pydantic import BaseModel, field_validator

from foretell.errors import InvalidRequest
from foretell.text.urls import parse_url_or_path


class TerraformRepositorySettings(BaseModel):
    """The URLs and directories that a server may plan, including everything below them.

    List only repositories that you trust, because a Terraform plan runs their code.
    """

    terraform_repositories: tuple[str, ...] = ()
    """The repository URLs and directories that a server may plan with Terraform, including
    everything below them. Planning a repository runs its code."""

    @field_validator("terraform_repositories")
    @classmethod
    def _check_repositories(cls, value: tuple[str, ...]) -> tuple[str, ...]:
        try:
            for location in value:
                parse_url_or_path(location)
        except InvalidRequest as error:
            raise ValueError(error.message) from None
        return value
