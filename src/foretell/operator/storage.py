"""Read and write the Secrets of a target (a TerraformCluster or machine pool).

    captf-inputs-…      the *record*: the Job history and the last inputs (`Record`)
    tfstate-default-…   the Terraform state, written by Terraform's `kubernetes` backend. A large
                        state continues in `…-part-1`, `…-part-2` and so on (*chunks*)
    captf-plankey-…     the key for the plan hashes that approvals refer to

Losing these Secrets is dangerous. A destroy needs the record and the state, and a target that has
neither looks new, so it's applied without approval.

The target owns these Secrets, so `clusterctl move` moves them with it. The record and the state
have a finalizer. Without it, `kubectl delete --cascade=foreground` or deleting the namespace would
remove them before `terraform destroy` has run. A Secret that is still owned by a deleted target of
the same name is an error, and is never taken over silently (`_read_secret`).
"""

import gzip
import io
import json
import secrets
import zlib
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any, Final, Self

import msgspec

from foretell.errors import Conflict, InvalidRequest
from foretell.model.digest import MIN_KEY_BYTES
from foretell.operator.client.client import Object
from foretell.operator.decisions.history import FinishedJob, History, Outcome, RunnerJob, record_run
from foretell.operator.decisions.inputs_hash import ModuleInputs, hash_inputs
from foretell.operator.decisions.plan import TerraformPlan
from foretell.operator.inputs import EXPORTS
from foretell.operator.scope import (
    FINALIZER,
    Scope,
    decode_secret_data,
    encode_secret_data,
    find_controller,
    is_terminating,
    make_finalizers,
    make_owner_reference,
)
from foretell.text.nested import get_field, get_map

_INPUTS_HASH_ANNOTATION: Final = "captf.io/inputs-hash"
_RECORD_KEY: Final = "record.json"
_MAX_RECORD_BYTES: Final = 1_000_000  # a Secret holds 1 MiB
_MAX_STATE_BYTES: Final = 64 * 1024**2
_GZIP_WINDOW_BITS: Final = 16 + zlib.MAX_WBITS  # adding 16 makes zlib expect a gzip header


@dataclass(frozen=True, slots=True)
class Record:
    """A target's inputs and Job history. They're saved together in one write."""

    history: History = field(default_factory=History)
    inputs: ModuleInputs | None = None
    """The inputs of the newest apply, which a destroy uses."""
    previous_inputs: ModuleInputs | None = None
    """The `inputs` from before the running apply. Restored if that apply stops without a change."""
    applied_exports: dict[str, Any] | None = field(default=None, repr=False)
    """The cluster's output `exports`, as a pool's newest successful apply used it.

    The pool keeps using this value while a change of the exports waits for approval. None for a
    cluster, or if the value is unknown.
    """
    image_digests: dict[str, str] = field(default_factory=dict)
    """Maps the image of the newest successful apply to the digest that the kubelet pulled."""
    identity: str = ""
    """The name of the Secret with the credentials of the newest apply."""
    defaults: dict[str, Any] = field(default_factory=dict, repr=False)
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
        return cls(scope, await _read_secret(scope, scope.target.make_secret_name("inputs")))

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
            self._secret = await _update_metadata(
                self._scope, self._secret, annotations=annotations
            )

    async def adopt(self, *, has_finalizer: bool) -> None:
        """Make the target the owner of the Secret, and add or remove the finalizer."""
        if self._secret:
            self._secret = await _adopt_secret(
                self._scope, self._secret, has_finalizer=has_finalizer
            )

    async def delete(self) -> None:
        if self._secret:
            await _remove_finalizer_and_delete(self._scope, self._secret)


async def ensure_plan_key(scope: Scope) -> None:
    """Create the Secret with the key for hashing the target's plans, unless it exists."""
    name = scope.target.make_secret_name("plankey")
    if await _read_secret(scope, name) is None:
        # The key is hex text, so that it also works as the `planKey` of an agent.
        data = encode_secret_data({"key": secrets.token_hex(MIN_KEY_BYTES).encode()})
        with suppress(Conflict):
            await scope.client.create(
                "Secret", {"metadata": scope.make_metadata(name), "data": data}
            )


async def read_state(scope: Scope) -> Object | None:
    """Return the Secret with the Terraform state, or None if Terraform hasn't written a state.

    If a large state is split into several Secrets (chunks), return the first.
    """
    secret = await _read_secret(scope, _make_state_secret_name(scope))
    return secret if get_field(secret, "data", "tfstate") else None


async def ensure_state_secret(scope: Scope) -> None:
    """Create an empty Secret for the state, so that it has a finalizer during the first apply."""
    # Terraform finds the Secret by the labels that its `kubernetes` backend would have set.
    labels = scope.owner_labels | {
        "tfstate": "true",
        "tfstateSecretSuffix": scope.target.state_suffix,
        "tfstateWorkspace": "default",
        "app.kubernetes.io/managed-by": "terraform",
    }
    metadata = scope.make_metadata(_make_state_secret_name(scope), labels)
    metadata |= {"annotations": {"encoding": "gzip"}, "finalizers": [FINALIZER]}
    with suppress(Conflict):
        await scope.client.create("Secret", {"metadata": metadata})


def get_inputs_hash(state: Object) -> str:
    """Return the inputs hash of the newest successful apply, or ""."""
    return get_field(state, "metadata", "annotations", _INPUTS_HASH_ANNOTATION) or ""


def is_adopted(scope: Scope, state: Object) -> bool:
    """Return whether the state has the target's owner reference and the finalizer."""
    return scope.owns(state) and FINALIZER in state["metadata"].get("finalizers", ())


async def adopt_state(scope: Scope, inputs_hash: str | None = None) -> None:
    """Add the owner reference and the finalizer to the state, and set `inputs_hash` if given.

    Call this only while no Job runs: Terraform fails to save its state if we change the Secrets at
    the same time.
    """
    chunks = await _list_state_chunks(scope)
    # When a state shrinks, Terraform deletes the unused chunks, and can't read the state until they
    # are gone. Our finalizer blocks their deletion, so remove it.
    may_have_shrunk = any(is_terminating(chunk) for chunk in chunks[1:])
    used_count = _count_used_chunks(chunks) if may_have_shrunk else len(chunks)

    changes = {"annotations": {_INPUTS_HASH_ANNOTATION: inputs_hash}} if inputs_hash else {}
    # Update the first chunk last, because `is_adopted` checks only that one.
    for index in reversed(range(len(chunks))):
        await _adopt_secret(scope, chunks[index], has_finalizer=index < used_count, **changes)


async def retain_state(scope: Scope) -> None:
    """Remove the state's owner and finalizer, so that the state outlives the target.

    A terminating Secret keeps its finalizer, because Kubernetes would otherwise delete it.
    """
    for chunk in await _list_state_chunks(scope):
        finalizers = make_finalizers(chunk, has_finalizer=is_terminating(chunk))
        await _update_metadata(scope, chunk, ownerReferences=None, finalizers=finalizers)


async def delete_state(scope: Scope) -> None:
    # Delete the last chunk first. After a crash, chunks that follow a missing one can't be found.
    for chunk in reversed(await _list_state_chunks(scope)):
        await _remove_finalizer_and_delete(scope, chunk)


async def read_outputs(scope: Scope) -> Object | None:
    """Return the state's outputs, or None if it's unreadable. A sensitive output's value is None.

    Terraform omits an output whose value is null.
    """
    chunks = [
        decode_secret_data(chunk).get("tfstate", b"") for chunk in await _list_state_chunks(scope)
    ]
    try:
        with gzip.open(io.BytesIO(b"".join(chunks))) as file:
            outputs = get_map(json.loads(file.read(_MAX_STATE_BYTES)), "outputs")
    except (OSError, EOFError, ValueError, zlib.error):
        return None
    return {
        name: None if get_field(output, "sensitive") else get_field(output, "value")
        for name, output in outputs.items()
    }


async def find_stale_lock(scope: Scope) -> str | None:
    """Return the id of a state lock left by a killed Job, if any. Call only while no Job runs."""
    lock = await scope.get("Lease", f"lock-{_make_state_secret_name(scope)}")
    # The lock info names the holder as `user@host`, and the pods of our Jobs are named `captf-…`.
    # A lock from any other host, such as a laptop, may still be in use.
    lock_info = get_field(lock, "metadata", "annotations", "app.terraform.io/lock-info") or ""
    if "@captf-" not in lock_info:
        return None
    return get_field(lock, "spec", "holderIdentity") or None


def _make_state_secret_name(scope: Scope) -> str:
    return f"tfstate-default-{scope.target.state_suffix}"


async def _list_state_chunks(scope: Scope) -> list[Object]:
    """Return the Secrets of the state in order. Terraform splits a large state into several."""
    name = _make_state_secret_name(scope)
    chunks: list[Object] = []
    while chunk := await scope.get("Secret", name):
        chunks.append(chunk)
        name = f"{_make_state_secret_name(scope)}-part-{len(chunks)}"
    return chunks


def _count_used_chunks(chunks: list[Object]) -> int:
    """Return how many chunks the state fills. Chunks after the end of its gzip stream are unused.

    If the stream is unreadable, all chunks count as used.
    """
    stream = zlib.decompressobj(_GZIP_WINDOW_BITS)
    with suppress(zlib.error):
        for count, chunk in enumerate(chunks, 1):
            stream.decompress(decode_secret_data(chunk).get("tfstate", b""), _MAX_STATE_BYTES)
            if stream.eof:
                return count
    return len(chunks)


async def _adopt_secret(
    scope: Scope, secret: Object, *, has_finalizer: bool, **changes: Any
) -> Object:
    """Make the target the Secret's owner, and add or remove the finalizer."""
    if not scope.owns(secret):
        changes["ownerReferences"] = [make_owner_reference(scope.document)]
    finalizers = make_finalizers(secret, has_finalizer=has_finalizer)
    return await _update_metadata(scope, secret, finalizers=finalizers, **changes)


async def _remove_finalizer_and_delete(scope: Scope, secret: Object) -> None:
    await _update_metadata(scope, secret, finalizers=make_finalizers(secret, has_finalizer=False))
    await scope.client.delete(secret)


async def _update_metadata(scope: Scope, secret: Object, **changes: Any) -> Object:
    """Patch fields of `metadata` unless they're unchanged, and return the current Secret."""
    if all(secret["metadata"].get(key) == value for key, value in changes.items()):
        return secret
    return await scope.client.patch(secret, {"metadata": changes})


async def _read_secret(scope: Scope, name: str) -> Object | None:
    """Return a Secret, or None. Raises InvalidRequest if another object controls it."""
    secret = await scope.get("Secret", name)
    if secret and find_controller(secret["metadata"]) and not scope.owns(secret):
        raise InvalidRequest(
            f"Secret {name} belongs to an earlier {scope.target.kind} of this name. To keep the "
            "Secret, remove its owner reference. To discard it, remove its finalizer and delete it"
        )
    return secret
