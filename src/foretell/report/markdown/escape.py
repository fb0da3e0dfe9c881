"""Escape untrusted strings for Markdown.

Escaped text can't add markup, HTML or links, mention people, or refer to issues. Limits are in
characters.
"""

import re

from foretell.text.invisible import INVISIBLE
from foretell.text.wording import fit_text, format_count

TEXT_LIMIT = 500
"""The maximum length of a name or message. Longer ones end with a count of the rest."""

_CUT_NOTE = "\n… cut to fit"

# Syntax that a backslash disables.
_MARKUP = re.compile(
    r"""(
        [\\`*_\[\]|~$]            # markup anywhere in a line
      | ^[-+#]                    # a bullet or a heading
      | ^\d+(?=[.)](?:\s|$))      # the number of a list item
    )""",
    re.VERBOSE,
)
# An emoji's name and closing colon. Only four names are numbers, so `main.tf:12:` stays intact.
_EMOJI = r"(?:(?=[\w+-]*?[a-z])[\w+-]++|[+-]1|100|1234):"
# Syntax that is converted despite a backslash. A zero-width space after the match disables it.
_AUTOLINK = re.compile(
    rf"""(
        @                         # a mention
      | \#                        # an issue
      | !(?=\d)                   # a GitLab merge request: !12
      | :(?=//|{_EMOJI})          # a URL, or an emoji as in arn:aws:key:…
      | \bwww(?=\.)               # a URL without a scheme
      | \bGH-(?=\d)               # an issue: GH-12
      | \[(?=\[)                  # a Gitea link: [[text|url]]
      | ^(?=\[)                   # Gitea can read a leading escaped bracket as a formula
    )""",
    re.IGNORECASE | re.VERBOSE,
)
_BACKTICK_RUNS = re.compile(r"`{3,}")
_QUICK_ACTION = re.compile(r"^\r*/", re.MULTILINE)


def truncate_lines(text: str, limit: int) -> str:
    """Return the first lines of `text` that fit in `limit` characters, and count the others."""
    if len(text) <= limit:
        return text
    line_count = text.removesuffix("\n").count("\n") + 1
    longest_note = _describe_cut_lines(line_count)
    beginning = text[: max(limit - len(longest_note), 0)]
    if "\n" not in beginning:
        return longest_note if len(longest_note) <= limit else _CUT_NOTE[:limit]
    return beginning.rpartition("\n")[0] + _describe_cut_lines(line_count - beginning.count("\n"))


def _describe_cut_lines(count: int) -> str:
    return f"{_CUT_NOTE}: {format_count(count, 'more line')}\n"


def normalize_body(body: str) -> str:
    """Return a comment's text in a form that GitHub, GitLab and Gitea all store unchanged.

    GitLab drops carriage returns and trailing whitespace. Gitea changes nothing.
    """
    return escape_quick_actions(body.replace("\r", "").strip())


def escape_quick_actions(body: str) -> str:
    """Put a zero-width space before lines such as `/merge`, which GitLab runs as commands."""
    return _QUICK_ACTION.sub("\u200b/", body)


def format_code_block(text: str, language: str = "") -> str:
    """Return `text` in a code fence that nothing in it can close."""
    fence = choose_fence(text)
    code = replace_invisible(text).removesuffix("\n")
    return f"{fence}{language}\n{code}\n{fence}"


def choose_fence(text: str) -> str:
    """Return at least three backticks, and more than the longest run of them in `text`."""
    longest_run = max((len(run) for run in _BACKTICK_RUNS.findall(text)), default=2)
    return "`" * (longest_run + 1)


def format_code(text: str) -> str:
    """Return `text` as a code span for a table cell.

    Backticks and pipes are replaced by similar characters, because neither can be escaped there.
    """
    code = to_single_line(text).replace("`", "'").replace("|", "¦")
    # An empty span would be two backticks, which open another span.
    return f"`{code or ' '}`"


def escape_inline(text: str) -> str:
    """Return `text` on one line, cut to `TEXT_LIMIT` characters and escaped for Markdown."""
    return _MARKUP.sub(_escape_match, escape_html(text))


def _escape_match(match: re.Match[str]) -> str:
    # A digit can't be escaped, so `1.` becomes `1\.` to keep it from starting a list.
    return f"{match[0]}\\" if match[0].isdigit() else f"\\{match[0]}"


def escape_html(text: str) -> str:
    """Like `escape_inline`, but for HTML within Markdown, where a backslash would be visible."""
    safe = to_single_line(text).replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
    return _AUTOLINK.sub("\\1\u200b", safe)  # a zero-width space prevents automatic links


def to_single_line(text: str) -> str:
    """Return `text` on one line, cut to `TEXT_LIMIT` characters. Markdown isn't escaped."""
    return fit_text(replace_invisible(" ".join(text.split())), TEXT_LIMIT)


def replace_invisible(text: str) -> str:
    """Return `text` with invisible characters replaced by U+FFFD."""
    return INVISIBLE.sub("\ufffd", text)
