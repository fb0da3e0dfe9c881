"""Convert errors to AgentErrors, and mask the secrets in the messages that leave an agent.

An error's type decides the next step: AgentUnavailable is retried, and AgentRejected is final.
"""

import errno
import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from foretell.errors import (
    AgentError,
    AgentRejected,
    AgentUnavailable,
    ForetellError,
    MachineFailure,
    RevisionNotFound,
)
from foretell.frozen import replace
from foretell.model.results.result import Done, Outcome, Pending, Unsupported
from foretell.prose import Mask
from foretell.secrets.masking import Secrets
from foretell.secrets.names import SecretNames
from foretell.system.target_secrets import collect_target_secrets, list_target_secrets

_MAX_LOCAL_ATTEMPTS = 3
MAX_SERVER_ATTEMPTS = 5
_TEMPORARY_ERRORS = frozenset(
    {
        errno.EAGAIN,
        errno.EBUSY,
        errno.EDQUOT,
        errno.EINTR,
        errno.EIO,
        errno.EMFILE,
        errno.ENFILE,
        errno.ENOMEM,
        errno.ENOSPC,
    }
)
_UNREACHABLE_HOST = re.compile(
    r"(?i)could not resolve host|no such host|name or service not known"
    r"|nodename nor servname provided|no address associated with hostname|network is unreachable"
    r"|connection refused|could(?:n't| not) connect to server|all connection attempts failed"
)


class RendererError(AgentRejected):
    """An error from a renderer such as helm, when the renderer had no access to real secrets.

    `mask_errors` doesn't mask its message. Otherwise, an attacker could make a chart print a
    guessed password: if the output is masked, the guess was right.
    """


@contextmanager
def reject_unreachable_hosts(enabled: bool) -> Iterator[None]:
    """Turn AgentUnavailable into AgentRejected if a host doesn't resolve or refuses connections.

    Enable it for local plans, where the cause is usually a wrong URL and the user is waiting.
    A server retries, because it may be an outage.
    """
    try:
        yield
    except AgentUnavailable as error:
        if enabled and _UNREACHABLE_HOST.search(error.message):
            raise AgentRejected(f"{error.cause}; check the URL", prefix=error.prefix) from error
        raise


@contextmanager
def limit_attempts(attempt: int, *, is_local: bool) -> Iterator[None]:
    """Turn AgentUnavailable into AgentRejected in the last attempt.

    The backoff adds up to 3 seconds locally, and to 15 on a server. Retrying for longer would keep
    a required check pending, and use up the deployment's limit of concurrent plans.
    """
    try:
        yield
    except AgentUnavailable as error:
        if attempt >= (_MAX_LOCAL_ATTEMPTS if is_local else MAX_SERVER_ATTEMPTS):
            message = f"{error.cause}\n(tried {attempt} times)"
            raise AgentRejected(message, reason=error.reason, prefix=error.prefix) from error
        raise


def mask_quoted_secrets(
    message: str, values: object, names: SecretNames, object_names: Iterable[str] = ()
) -> str:
    """Mask any secrets from `values`, such as Helm values, that an error message quotes.

    `object_names` stay readable, unless they look random.
    """
    secrets = Secrets(names)
    secrets.add_object_names(object_names)
    secrets.collect(values)
    return secrets.mask_text(message)


@contextmanager
def mask_errors(secrets: Iterable[str] = (), prefix: str = "") -> Iterator[None]:
    """Reraise a ForetellError or OSError as an AgentError, with `prefix` added and secrets masked.

    It masks the secrets that the block or its target has resolved, and any further `secrets`. A
    ForetellError isn't kept as the cause, because a traceback would show its unmasked message.
    """

    def mask(message: str) -> str:
        return Secrets(values=list_target_secrets().union(secrets)).mask_text(message)

    with collect_target_secrets():
        try:
            yield
        except AgentUnavailable as error:
            raise AgentUnavailable(
                mask(error.cause),
                prefix=prefix + error.prefix,
                reason=error.reason,
                retry_after=error.retry_after,
            ) from None
        except RendererError as error:
            raise RendererError(
                error.cause, prefix=prefix + error.prefix, reason=error.reason
            ) from None
        except AgentError as error:  # must follow its two subclasses above
            kept_types = (MachineFailure, RevisionNotFound)
            error_type = next((t for t in kept_types if isinstance(error, t)), AgentRejected)
            run_url = error.run_url if mask(error.run_url) == error.run_url else ""
            raise error_type(
                mask(error.cause),
                prefix=prefix + error.prefix,
                reason=error.reason,
                run_url=run_url,
                changed_files=error.changed_files,
            ) from None
        except ForetellError as error:
            raise AgentRejected(mask(str(error)), prefix=prefix) from None
        except OSError as error:
            message = mask(f"{error.strerror or type(error).__name__} on this machine")
            if error.errno in _TEMPORARY_ERRORS:
                raise AgentUnavailable(message, prefix=prefix) from error
            raise AgentRejected(message, reason="internal", prefix=prefix) from error


def mask_outcome(outcome: Outcome) -> Outcome:
    """Mask the target's secrets in an outcome's messages. The agent must mask its diffs."""
    mask = Secrets(values=list_target_secrets()).mask_text
    if isinstance(outcome, Pending | Unsupported):
        return replace(outcome, message=mask(outcome.message))
    return _mask_done(outcome, mask)


def _mask_done(done: Done, mask: Mask) -> Done:
    return replace(
        done,
        failure=done.failure and mask(done.failure),
        outage=done.outage and mask(done.outage),
        run_url=done.run_url if mask(done.run_url) == done.run_url else "",
        diagnostics=tuple(diagnostic.masked(mask) for diagnostic in done.evidence.diagnostics),
        notes=(),
        applications={
            name: _mask_done(application, mask) for name, application in done.applications.items()
        },
    )
