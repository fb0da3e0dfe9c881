"""What became of the comment and the checks of a server's plan."""

from dataclasses import dataclass
from enum import StrEnum


class DeliveryStatus(StrEnum):
    """Whether GitHub shows a plan's result. Poll while it's `pending`."""

    PENDING = "pending"
    POSTED = "posted"
    SKIPPED = "skipped"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class ReportDelivery:
    """The outcome of the last attempt to write a plan's comment and checks.

    `message` has the cause and the fix of a problem, or is empty. `url` is that of the comment, or
    null if there is none.
    """

    status: DeliveryStatus
    message: str = ""
    url: str | None = None
