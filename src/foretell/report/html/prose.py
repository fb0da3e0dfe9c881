"""Render names and sentences, which are untrusted, as HTML."""

import re
from collections.abc import Collection

from markupsafe import Markup, escape

from foretell.text.invisible import escape_invisible

_AFTER_SEPARATOR = re.compile(r"(?<=[./_:])(?=[A-Za-z])")
"""Browsers already break lines after a hyphen. A version such as `1.2.3` stays together."""
_MAX_UNBROKEN_LENGTH = 20


def render_prose(text: str, urls: Collection[str] = ()) -> Markup:
    """Escape a text, and let its long names wrap at their separators.

    A word becomes a link only if it's one of `urls`, which the caller must trust.

    >>> print(render_prose("<b> aws_iam_policy.service"))
    &lt;b&gt; aws_<wbr>iam_<wbr>policy.<wbr>service
    """
    text = escape_invisible(text)
    if not urls and not _AFTER_SEPARATOR.search(text):  # most cells of a large table
        return escape(text)
    return Markup(" ").join(_render_word(word, urls) for word in text.split(" "))


def _render_word(word: str, urls: Collection[str]) -> str:
    """Return markup, or a plain string that still has to be escaped."""
    content = word
    if len(word) > _MAX_UNBROKEN_LENGTH:
        content = Markup("<wbr>").join(_AFTER_SEPARATOR.split(word))
    return Markup('<a href="{}">{}</a>').format(word, content) if word in urls else content
