"""Names of a target's objects. They are deterministic, so creating one twice is harmless."""

import hashlib
from typing import Final, NamedTuple

CLUSTER: Final = "TerraformCluster"
POOL: Final = "TerraformMachinePool"

_SHORT_KINDS: Final = {CLUSTER: "c", POOL: "mp"}
_MAX_NAME: Final = 253
_MAX_LABEL: Final = 63
_MAX_JOB_NAME: Final = 57  # Kubernetes adds 6 characters for a pod's name, which makes 63


def short_hash(text: str, length: int = 16) -> str:
    """Return the first `length` hex digits of the text's SHA-256."""
    return hashlib.sha256(text.encode()).hexdigest()[:length]


class TargetRef(NamedTuple):
    """The identity of a TerraformCluster or TerraformMachinePool."""

    kind: str
    namespace: str
    name: str

    @property
    def label(self) -> str:
        """The name, or its hash if the name is too long for a label value."""
        return self._format_name("{}", _MAX_LABEL)

    @property
    def state_suffix(self) -> str:
        """The `secret_suffix` for Terraform's `kubernetes` backend."""
        digest = short_hash(f"{self.namespace}/{self.kind}/{self.name}")
        return f"{digest}-{_SHORT_KINDS[self.kind]}"

    def make_secret_name(self, purpose: str) -> str:
        """Return the name of one of the target's Secrets. `purpose` is "inputs" or "plankey"."""
        return self._format_name(f"captf-{purpose}-{_SHORT_KINDS[self.kind]}-{{}}", _MAX_NAME)

    def make_plan_name(self, job_name: str, plan_hash: str) -> str:
        """Return the name of the TerraformPlan for the plan that a Job computed."""
        suffix = "-" + short_hash(f"{job_name}\n{plan_hash}", 10)
        return self.name[: _MAX_NAME - len(suffix)].rstrip(".") + suffix

    def make_job_name(self, operation: str, attempt: int, inputs_hash: str) -> str:
        """Return the name of a Job, such as `captf-c-prod-apply-a3-HASH` for the cluster `prod`."""
        digest = short_hash(f"{inputs_hash}\0{operation}\0{attempt}\0", 6)
        pattern = f"captf-{_SHORT_KINDS[self.kind]}-{{}}-{operation}-a{attempt}-{digest}"
        return self._format_name(pattern, _MAX_JOB_NAME)

    def _format_name(self, pattern: str, max_length: int) -> str:
        """Replace `{}` in `pattern` with the name, or with its hash if the result is too long."""
        name = pattern.format(self.name)
        return name if len(name) <= max_length else pattern.format(short_hash(self.name))
