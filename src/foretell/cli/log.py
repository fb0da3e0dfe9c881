"""Set up logging on standard error, as text or as JSON lines."""

import logging
import re
import sys
from functools import lru_cache

import structlog
from structlog.typing import EventDict, Processor

from foretell.formats.invisible import escape_invisible
from foretell.formats.secrets.masking import Secrets
from foretell.settings import Settings

_REQUEST_ID = "request"
"""The server generates this field, so it needs no masking."""
_PLAIN_VALUE = re.compile(r"[^\s='\"]+")


def configure_logging(settings: Settings) -> None:
    """Set up logging for this process.

    Uses plain tracebacks, because structlog's own print local variables, which may contain secrets.
    """
    level = logging.getLevelNamesMapping()[settings.log_level.upper()]
    logging.basicConfig(stream=sys.stderr, level=max(level, logging.WARNING), format="%(message)s")
    # The pool warns about each connection that the store closes.
    logging.getLogger("psycopg.pool").setLevel(logging.ERROR)
    secrets = Secrets(values=settings.list_secrets())

    @lru_cache(maxsize=256)  # most texts repeat: events, routes and ids
    def sanitize(text: str) -> str:
        # Anyone can send control characters, in the path of a request.
        return escape_invisible(secrets.mask_text(text))

    def sanitize_event(_logger: object, _level: str, event: EventDict) -> EventDict:
        return {
            key: sanitize(value) if isinstance(value, str) and key != _REQUEST_ID else value
            for key, value in event.items()
        }

    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            structlog.processors.format_exc_info,
            sanitize_event,
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            _choose_renderer(settings),
        ],
        wrapper_class=structlog.make_filtering_bound_logger(level),
        # Looked up for each line, because a calling program may replace `sys.stderr`.
        logger_factory=lambda *_: structlog.WriteLogger(sys.stderr),
    )


def _choose_renderer(settings: Settings) -> Processor:
    if settings.log_format == "json":
        return structlog.processors.JSONRenderer()
    if sys.stderr.isatty():
        return structlog.dev.ConsoleRenderer(exception_formatter=structlog.dev.plain_traceback)
    return _render_plain_line


def _render_plain_line(_logger: object, _level: str, event: EventDict) -> str:
    """Render an event like ConsoleRenderer without colors, but several times faster."""
    traceback = event.pop("exception", None)
    line = f"{event.pop('timestamp')} [{event.pop('level'):9}] {event.pop('event'):30}"
    for key, value in sorted(event.items()):
        is_plain = isinstance(value, str) and _PLAIN_VALUE.fullmatch(value)
        line += f" {key}={value if is_plain else repr(value)}"
    return f"{line}\n{traceback}" if traceback else line
