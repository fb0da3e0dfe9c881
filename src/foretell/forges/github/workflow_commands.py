"""Format annotations and outputs for the runner of GitHub Actions.

Source: GitHub Actions docs, "Workflow commands", and the limits in the docs of actions/toolkit.
"""

from collections.abc import Iterator, Sequence

from foretell.report.markdown.annotations import Annotation, Level
from foretell.text.invisible import escape_invisible

_COMMANDS = {Level.FAILURE: "error", Level.WARNING: "warning", Level.NOTICE: "notice"}
_MAX_PER_LEVEL = 10
"""GitHub drops a step's further annotations."""
_MESSAGE_ESCAPES = str.maketrans({"%": "%25", "\r": "%0D", "\n": "%0A"})
_PROPERTY_ESCAPES = _MESSAGE_ESCAPES | str.maketrans({":": "%3A", ",": "%2C"})


def format_annotation_commands(annotations: Sequence[Annotation]) -> Iterator[str]:
    r"""Yield one line for each annotation that GitHub can show, the most severe first.

    >>> annotation = Annotation("a,b.yaml", 3, 4, Level.FAILURE, "x::y", "5%\n::add-mask::z")
    >>> print(*format_annotation_commands([annotation]))
    ::error file=a%2Cb.yaml,line=3,endLine=4,title=x%3A%3Ay::5%25%0A::add-mask::z
    """
    for level, command in _COMMANDS.items():
        selected = [annotation for annotation in annotations if annotation.level is level]
        for annotation in selected[:_MAX_PER_LEVEL]:
            path = annotation.path.translate(_PROPERTY_ESCAPES)
            lines = f"line={annotation.line},endLine={annotation.end_line}"
            title = annotation.title.translate(_PROPERTY_ESCAPES)
            message = annotation.message.translate(_MESSAGE_ESCAPES)
            yield f"::{command} file={path},{lines},title={title}::{message}"


def format_output_value(text: str) -> str:
    r"""Return one line, so that it sets no other output, and is no command if a step prints it.

    The runner reads a command from a line that starts with `::`, or that has `##[` anywhere.

    >>> format_output_value("::a\udcff\nrisk=none ##[error]")
    'a\\udcff risk=none ## [error]'
    """
    return " ".join(escape_invisible(text).split()).lstrip(": ").replace("##[", "## [")
