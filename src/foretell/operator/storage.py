"""Keep the Secrets of a target for as long as it needs them.

    captf-inputs-…      the *record*: the Job history and the last inputs (module `record`)
    tfstate-default-…   the Terraform state (module `terraform_state`)
    captf-plankey-…     the key for the plan hashes that approvals refer to

Losing these Secrets is dangerous. A destroy needs the record and the state, and a target that has
neither looks new, so it's applied without approval.

The target owns these Secrets, so `clusterctl move` moves them with it. The record and the state
have a finalizer. Without it, `kubectl delete --cascade=foreground` or deleting the namespace would
remove them before `terraform destroy` has run. A Secret that is still owned by a deleted target of
the same name is an error, and is never taken over silently (`read_secret`).
"""

import secrets
from contextlib import suppress
from typing import Any

from foretell.errors import Conflict, InvalidRequest
from foretell.model.digest import MIN_KEY_BYTES
from foretell.operator.client.client import Object
from foretell.operator.scope import (
    Scope,
    encode_secret_data,
    find_controller,
    make_finalizers,
    make_owner_reference,
)


async def ensure_plan_key(scope: Scope) -> None:
    """Create the Secret with the key for hashing the target's plans, unless it exists."""
    name = scope.target.make_secret_name("plankey")
    if await read_secret(scope, name) is None:
        # The key is hex text, so that it also works as the `planKey` of an agent.
        data = encode_secret_data({"key": secrets.token_hex(MIN_KEY_BYTES).encode()})
        with suppress(Conflict):
            await scope.client.create(
                "Secret", {"metadata": scope.make_metadata(name), "data": data}
            )


async def adopt_secret(
    scope: Scope, secret: Object, *, has_finalizer: bool, **changes: Any
) -> Object:
    """Make the target the Secret's owner, and add or remove the finalizer."""
    if not scope.owns(secret):
        changes["ownerReferences"] = [make_owner_reference(scope.document)]
    finalizers = make_finalizers(secret, has_finalizer=has_finalizer)
    return await update_secret_metadata(scope, secret, finalizers=finalizers, **changes)


async def remove_finalizer_and_delete(scope: Scope, secret: Object) -> None:
    await update_secret_metadata(
        scope, secret, finalizers=make_finalizers(secret, has_finalizer=False)
    )
    await scope.client.delete(secret)


async def update_secret_metadata(scope: Scope, secret: Object, **changes: Any) -> Object:
    """Patch fields of `metadata` unless they're unchanged, and return the current Secret."""
    if all(secret["metadata"].get(key) == value for key, value in changes.items()):
        return secret
    return await scope.client.patch(secret, {"metadata": changes})


async def read_secret(scope: Scope, name: str) -> Object | None:
    """Return a Secret, or None. Raises InvalidRequest if another object controls it."""
    secret = await scope.get("Secret", name)
    if secret and find_controller(secret["metadata"]) and not scope.owns(secret):
        raise InvalidRequest(
            f"Secret {name} belongs to an earlier {scope.target.kind} of this name. To keep the "
            "Secret, remove its owner reference. To discard it, remove its finalizer and delete it"
        )
    return secret
