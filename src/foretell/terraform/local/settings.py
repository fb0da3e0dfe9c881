"""The settings of the `terraform` agent."""

from datetime import timedelta
from pathlib import Path

from pydantic import BaseModel, Field, PositiveInt, SecretStr

from foretell.system.settings.schema import Duration


class TerraformSettings(BaseModel):
    """The executable that the agent runs, its variables, and the job that runs it."""

    terraform: Path | None = None
    """The path of `terraform` or `tofu`."""
    terraform_env: tuple[str, ...] = ()
    """Environment variables that a server may pass to the executable."""
    plan_key: SecretStr | None = None
    """The key for approvals and overrides, and the default for `planKey`: 32 bytes or more. Servers
    ignore it."""
    approval_ttl: Duration = Field(default=timedelta(days=7), gt=timedelta(0))
    """How long a review or a reaction counts as an approval or an override."""
    apply_concurrency: PositiveInt = 4
    """How many independent stacks `foretell apply` applies at once."""
    save_terraform: Path | None = None
    """In a CI job: only run Terraform, and save its plans in this directory."""
    load_terraform: Path | None = None
    """In a CI job: don't run Terraform, but read the plans that another job saved."""
    transfer_key: SecretStr | None = None
    """The key that saved plans are encrypted with. At least 32 bytes."""
