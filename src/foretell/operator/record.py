"""The *record* of a target: its Job history and last inputs.

It's stored as JSON in the Secret `captf-inputs-…`, so the field names of `Record` are a storage
format. `storage` explains the Secret's owner and finalizer.

A machine pool's inputs include its cluster's *exports*: the output `exports` of the cluster's
module.
"""

import json
from typing import Any, Final, Self

import msgspec

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, NoRepr, replace
from foretell.operator.client.client import Object
from foretell.operator.decisions.history import FinishedJob, History, Outcome, RunnerJob, record_run
from foretell.operator.decisions.inputs_hash import ModuleInputs, hash_inputs
from foretell.operator.decisions.plan import TerraformPlan
from foretell.operator.inputs import EXPORTS
from foretell.operator.scope import FINALIZER, Scope, decode_secret_data, encode_secret_data
from foretell.operator.storage import (
    adopt_secret,
    read_secret,
    remove_finalizer_and_delete,
    update_secret_metadata,
)
from foretell.text.nested import get_field

_RECORD_KEY: Final = "record.json"
_MAX_RECORD_BYTES: Final = 1_000_000  # a Secret holds 1 MiB


class Record(Frozen):
    """A target's inputs and Job history. They're saved together in one write."""

    history: History = msgspec.field(default_factory=History)
    inputs: ModuleInputs | None = None
    """The inputs of the newest apply, which a destroy uses."""
    previous_inputs: ModuleInputs | None = None
    """The `inputs` from before the running apply. Restored if that apply stops without a change."""
    applied_exports: NoRepr[dict[str, Any] | None] = None
    """The cluster's output `exports`, as a pool's newest successful apply used it.

    The pool keeps using this value while a change of the exports waits for approval. None for a
    cluster, or if the value is unknown.
    """
    image_digests: dict[str, str] = msgspec.field(default_factory=dict)
    """Maps the image of the newest successful apply to the digest that the kubelet pulled."""
    identity: str = ""
    """The name of the Secret with the credentials of the newest apply."""
    defaults: NoRepr[dict[str, Any]] = msgspec.field(default_factory=dict)
    """The settings that a pool's newest Job inherited from its cluster."""

    def add_run(self, run: FinishedJob) -> Self:
        """Return the record with the result of the active Job.

        If an apply stopped before any change, the previous inputs are restored. If it succeeded,
        its exports and its image digest are recorded.
        """
        plan_was_rejected = run.outcome in (Outcome.BLOCKED, Outcome.PLAN_CHANGED)
        failed_before_apply = run.outcome is not Outcome.SUCCEEDED and not run.may_have_applied
        inputs = self.inputs
        if self.previous_inputs and (plan_was_rejected or failed_before_apply):
            inputs = self.previous_inputs

        history = record_run(self.history, run)
        record = replace(self, history=history, inputs=inputs, previous_inputs=None)

        is_successful_apply = record.history.applied == run.job
        if not is_successful_apply:
            return record
        # The saved inputs show which exports were applied only if they're this Job's inputs.
        if inputs is None or hash_inputs(inputs) != run.job.inputs_hash:
            return replace(record, applied_exports=None)
        digests = {inputs.image: run.image_digest} if run.image_digest else {}
        return replace(record, applied_exports=inputs.values.get(EXPORTS), image_digests=digests)

    def discard_stuck_job(self, attempt: int) -> Self:
        """Return the record without the active Job, which is stuck and will never start.

        `attempt` is that Job's sequence number. It's saved, so that the next Job doesn't reuse it.
        """
        history = msgspec.structs.replace(self.history, active=None, attempt=attempt)
        inputs = self.previous_inputs or self.inputs
        return replace(self, history=history, inputs=inputs, previous_inputs=None)

    def make_annotations(self, unfinished_plan: TerraformPlan | None) -> dict[str, str | None]:
        """Summarize the record as annotations for other tools. None removes an annotation."""
        history = self.history
        applied_job = history.applied
        partial_job = history.partial_apply
        image = self.inputs.image if self.inputs else ""
        values = {
            "applied": "true" if applied_job else "",
            "image": image,
            "image-digest": self.image_digests.get(image, ""),
            "identity": self.identity,
            "applied-cluster-outputs-hash": applied_job.exports_hash if applied_job else "",
            "pending-cluster-outputs": self._format_pending_exports() if unfinished_plan else "",
            "partial-cluster-outputs": _format_exports_change(partial_job) if partial_job else "",
            "interrupted-apply": history.vanished_apply.name if history.vanished_apply else "",
        }
        return {f"captf.io/{name}": value or None for name, value in values.items()}

    def _format_pending_exports(self) -> str:
        """Return a JSON annotation for new cluster exports that the pool couldn't apply, or ""."""
        run = self.history.stopped_apply
        applied_hash = self.history.applied.exports_hash if self.history.applied else ""
        if run is None or run.job.exports_hash == applied_hash:
            return ""
        summary = run.error.get("summary", "")
        return _format_exports_change(run.job, approvalHash=run.job.approval_hash, summary=summary)


def _format_exports_change(job: RunnerJob, **details: str) -> str:
    return json.dumps({"exportsHash": job.exports_hash, "job": job.name, **details})


class RecordStore:
    """The Secret `captf-inputs-…` of a target.

    Attributes:
        record: The last record that was read or saved. It's empty if the Secret doesn't exist.
    """

    def __init__(self, scope: Scope, secret: Object | None) -> None:
        self._scope = scope
        self._secret = secret
        try:
            self.record = msgspec.json.decode(
                decode_secret_data(secret).get(_RECORD_KEY, b"{}"), type=Record
            )
        except msgspec.DecodeError as error:
            name = scope.target.make_secret_name("inputs")
            raise InvalidRequest(f"cannot read Secret {name}: {error}. Restore it") from None

    @classmethod
    async def load(cls, scope: Scope) -> Self:
        return cls(scope, await read_secret(scope, scope.target.make_secret_name("inputs")))

    async def save(self, record: Record) -> None:
        """Write the record. Raises Conflict if another process has written it meanwhile.

        If it's too large for a Secret, `previous_inputs` is dropped, then `applied_exports`.
        """
        scope = self._scope
        if len(msgspec.json.encode(record)) > _MAX_RECORD_BYTES:
            record = replace(record, previous_inputs=None)
        if len(msgspec.json.encode(record)) > _MAX_RECORD_BYTES:
            record = replace(record, applied_exports=None)

        body: Object = {
            "metadata": scope.make_metadata(scope.target.make_secret_name("inputs")),
            "data": encode_secret_data({_RECORD_KEY: msgspec.json.encode(record)}),
        }
        if self._secret:
            self._secret = await scope.client.patch(self._secret, body)
        else:
            body["metadata"]["finalizers"] = [FINALIZER]
            self._secret = await scope.client.create("Secret", body)
        self.record = record

    async def annotate(self, unfinished_plan: TerraformPlan | None) -> None:
        """Update the Secret's annotations. The operator never reads them."""
        current = get_field(self._secret, "metadata", "annotations") or {}
        annotations = self.record.make_annotations(unfinished_plan)
        if self._secret and any(current.get(key) != value for key, value in annotations.items()):
            self._secret = await update_secret_metadata(
                self._scope, self._secret, annotations=annotations
            )

    async def adopt(self, *, has_finalizer: bool) -> None:
        """Make the target the owner of the Secret, and add or remove the finalizer."""
        if self._secret:
            self._secret = await adopt_secret(
                self._scope, self._secret, has_finalizer=has_finalizer
            )

    async def delete(self) -> None:
        if self._secret:
            await remove_finalizer_and_delete(self._scope, self._secret)
