"""Set up logging on standard error, as text or as JSON lines."""

import logging
import sys
import textwrap
import traceback
from functools import lru_cache

import structlog
from structlog.dev import Column, ConsoleRenderer, plain_traceback
from structlog.typing import EventDict, ExcInfo, Processor

from foretell.secrets.masking import Secrets
from foretell.system import tool_log
from foretell.system.settings import Settings
from foretell.system.target_secrets import list_target_secrets
from foretell.text.invisible import escape_invisible
from foretell.text.nested import map_strings


class _ForwardingHandler(logging.Handler):
    """Passes a record of the standard library, with its attribute `fields`, on to structlog."""

    def emit(self, record: logging.LogRecord) -> None:
        structlog.get_logger().log(record.levelno, record.msg, **record.__dict__["fields"])


def forward_tool_log(level: int) -> None:
    """Pass the list of tools on to structlog, if the level is `logging.DEBUG`."""
    tool_log.LOGGER.setLevel(level)
    tool_log.LOGGER.handlers = [_ForwardingHandler()]
    tool_log.LOGGER.propagate = False


def configure_logging(settings: Settings, renderer: Processor | None = None) -> None:
    """Set up logging for this process. `renderer` replaces the format that the settings choose.

    Uses plain tracebacks, because structlog's default shows local variables, including secrets.
    """
    level = logging.getLevelNamesMapping()[settings.log_level.upper()]
    logging.basicConfig(stream=sys.stderr, level=max(level, logging.WARNING), format="%(message)s")
    forward_tool_log(level)
    # The pool warns about each connection that the store closes.
    logging.getLogger("psycopg.pool").setLevel(logging.ERROR)
    secrets = Secrets(values=settings.list_secrets())

    @lru_cache(maxsize=256)  # the same events, routes and ids are logged many times
    def sanitize(text: str) -> str:
        # Request paths are logged, and any client can put control characters in them.
        return escape_invisible(secrets.mask_text(text))

    def sanitize_event(_logger: object, _level: str, event: EventDict) -> EventDict:
        if values := list_target_secrets():
            event = map_strings(event, Secrets(values=values).mask_text)
        return {
            key: sanitize(value) if isinstance(value, str) else value
            for key, value in event.items()
        }

    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            structlog.processors.ExceptionRenderer(_format_traceback),
            sanitize_event,
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            renderer or _choose_renderer(settings),
        ],
        wrapper_class=structlog.make_filtering_bound_logger(level),
        # Look up `sys.stderr` for each log line, because a calling program may replace it.
        logger_factory=lambda *_: structlog.WriteLogger(sys.stderr),
    )


def _format_traceback(exc_info: ExcInfo) -> str:
    """Return the traceback indented, so that an error's message can't forge a log line."""
    return textwrap.indent("".join(traceback.format_exception(*exc_info)).rstrip(), "  ")


def _choose_renderer(settings: Settings) -> Processor:
    if settings.log_format == "json":
        return structlog.processors.JSONRenderer()
    if sys.stderr.isatty():
        return ConsoleRenderer(exception_formatter=plain_traceback)
    # Without colors and padding, formatting a log line is three times as fast.
    columns = [
        Column(key, lambda key, value: str(value)) for key in ("timestamp", "level", "event")
    ]
    fields = Column("", lambda key, value: f"{key}={value!r}")
    return ConsoleRenderer(columns=[*columns, fields], exception_formatter=plain_traceback)
