"""The errors that Foretell's layers raise to each other, and what to do about them.

ForetellError
├── InvalidRequest        change the request or the file                      HTTP 422
├── NotFound              doesn't exist, or isn't visible to the caller       HTTP 404
├── Forbidden             the caller's role is too low                        HTTP 403
├── Conflict              already exists, or was changed meanwhile            HTTP 409
├── RateLimited           try again after `retry_after`                       HTTP 429
├── Unavailable           a required service is unreachable; try again        HTTP 503
│   └── OutcomeUnknown    the changes may have been saved                     HTTP 504
├── IllegalTransition     a bug, or two processes changed the same state      HTTP 409
└── AgentError            one target can't be planned
    ├── AgentUnavailable  timeout, 5xx, lock: retried until the deadline
    ├── MachineFailure    a tool timed out, was killed or is missing: errored at once
    └── AgentRejected     wrong config, 4xx: errored at once
        ├── VersionNotFound  errored even if a failed download would be unknown
        ├── RevisionNotFound git has no such branch, tag or commit
        └── NotRenderable    may be valid: unknown instead of errored

The tree omits some subclasses.

Modules convert the errors of their libraries to these, and keep the original as the cause. Users
see messages unchanged, so state what failed, why, and how to fix it.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Self

from foretell.prose import ObjectKey, Text, compose
from foretell.reasons import Reason


class ForetellError(Exception):
    """The base class of all errors that are shown to users."""

    def __init__(self, message: Text | str) -> None:
        super().__init__(str(message))
        self.message = str(message)
        self.text = Text.of(message)


@dataclass(frozen=True, slots=True)
class Problem:
    """A problem with one field of the input.

    `where` is `file:line` or `body`. `field` is a path such as `deployments[0].variables[1].key`,
    or "" for the whole input.
    """

    where: str
    field: str
    message: str

    def __str__(self) -> str:
        prefixes = [prefix for prefix in (self.where, self.field) if prefix]
        return ": ".join([*prefixes, self.message])


class InvalidRequest(ForetellError):
    """The input is invalid. `problems` names each wrong field."""

    def __init__(self, message: Text | str, problems: Sequence[Problem] = ()) -> None:
        super().__init__(message)
        self.problems = tuple(problems)

    def __str__(self) -> str:
        return "\n".join([self.message, *(f"  {problem}" for problem in self.problems)])


class NotFound(ForetellError):
    """Something doesn't exist, or belongs to a workspace that the caller can't see."""


class Expired(NotFound):
    """The item existed, but is no longer kept."""


class Forbidden(ForetellError):
    """The caller's role doesn't allow this."""


class Conflict(ForetellError):
    """The request contradicts the current state."""


class RateLimited(ForetellError):
    """A limit is reached. Try again after `retry_after`."""

    def __init__(self, message: str, retry_after: timedelta) -> None:
        super().__init__(message)
        self.retry_after = retry_after


class Unavailable(ForetellError):
    """The database or another required service is unreachable. Try again."""


class OutcomeUnknown(Unavailable):
    """The connection to the database broke during a commit: the changes may have been saved."""


class IllegalTransition(ForetellError):
    """An impossible change of state: a bug, or two processes changed it at the same time."""


class AgentError(ForetellError):
    """One target can't be planned. The others aren't affected.

    `reason` is the value of the target's `reason` field, such as `timeout` or `unavailable`.
    `run_url` is the page of a failed run in another system, like `Evidence.run_url`.
    `changed_files` keeps the files of a failed target covered, like `Evidence.changed_files`.
    `cause` is the message without its `prefix`, which names the side that has failed.
    """

    reason = "rejected"

    def __init__(
        self,
        message: Text | str,
        *,
        reason: str | None = None,
        run_url: str = "",
        changed_files: tuple[str, ...] | None = None,
        prefix: str = "",
    ) -> None:
        super().__init__(compose(t"{prefix}{message}") if prefix else message)
        self.prefix = prefix
        self.cause = str(message)
        self.changed_files = changed_files
        self.run_url = run_url
        if reason is not None:
            self.reason = reason


class AgentUnavailable(AgentError):
    """A retry may succeed. `retry_after` is the delay that the remote service requested."""

    reason = "unavailable"

    def __init__(
        self,
        message: str,
        *,
        reason: str | None = None,
        retry_after: timedelta | None = None,
        prefix: str = "",
    ) -> None:
        super().__init__(message, reason=reason, prefix=prefix)
        self.retry_after = retry_after


class MachineFailure(AgentError):
    """A tool timed out, was killed, or can't run here. Its input may be valid.

    It doesn't extend AgentRejected, so code that tolerates an invalid source doesn't catch it.
    """

    reason = "machine"


class ToolUnusable(MachineFailure):
    """A tool such as helm is missing on this machine, or doesn't work."""


class AgentRejected(AgentError):
    """A retry would fail in the same way."""


class VersionNotFound(AgentRejected):
    """A chart or an artifact has no such version, so the real deployment fails too."""


class RevisionNotFound(AgentRejected):
    """A repository has no branch, tag or commit of that name."""


class MissingPath(AgentRejected):
    """A source refers to a file or directory that the repository doesn't have.

    Attributes:
        path: Relative to the repository's root.
        is_ignored: A `.gitignore` excludes it, so a build step may create it.
    """

    path = ""
    is_ignored = False


class NotRenderable(AgentRejected):
    """A source may be valid, but can't be rendered here, so its changes are unknown.

    Attributes:
        diagnostic_reason: The code under which the report explains the Unknown result.
        missing: The object that the source refers to, if no render has it.
        chart: The name and the version of the chart that can't be downloaded, if that is the cause.
    """

    diagnostic_reason = Reason.UNSUPPORTED
    chart: tuple[str, str] | None = None

    def __init__(
        self,
        message: Text | str,
        diagnostic_reason: Reason | None = None,
        *,
        reason: str | None = None,
        missing: ObjectKey | None = None,
    ) -> None:
        super().__init__(message, reason=reason)
        self.missing = missing
        if diagnostic_reason is not None:
            self.diagnostic_reason = diagnostic_reason


class AmbiguousYaml(NotRenderable):
    """Tools such as Helm and kubectl may parse a YAML text differently than Foretell does."""

    reason = "ambiguous"
    diagnostic_reason = Reason.MALFORMED_YAML

    @classmethod
    def at(cls, location: str, construct: str) -> Self:
        """Return the error for a `construct`, such as "a tag".

        Neither argument may quote the YAML text, because it can contain secrets.
        """
        return cls(
            f"{location}: Foretell doesn't accept {construct}, because Kubernetes tools disagree "
            "on how to parse that"
        )
