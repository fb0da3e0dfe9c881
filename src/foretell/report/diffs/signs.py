"""Adapt Terraform's plan output to diff highlighting, which reads only the first column."""

import re

# The start of `  ~ size = 1 -> 2`, but not of `  -1`.
_INDENTED_SIGN = re.compile(r"(?P<indent> +)(?P<sign>[-+~])(?= )")
# `  ~ policy = <<-EOT`, or a bare `  <<-EOT` in a list. The closing `EOT` has the same margin.
_HEREDOC_START = re.compile(r'(?P<margin> +(?:[-+~] )?)(?:(?:[\w-]+|"(?:[^"\\]|\\.)*") = )?<<-EOT')
_HEREDOC_SIGN_INDENT = 2
"""In a heredoc, Terraform puts signs this many columns to the right of the closing `EOT`."""


def move_signs_to_first_column(text: str) -> str:
    """Move Terraform's `+`, `-` and `~` (as `!`) to the first column. Keep a unified diff as it is.

    A heredoc's own text can start with `-`, so only its column identifies a sign there:

          ~ hosts = <<-EOT        !   hosts = <<-EOT
                - kept                    - kept
              + - added           +       - added
            EOT                       EOT
    """
    if text.startswith(("--- ", "@@ ")):
        return text

    lines = text.split("\n")
    heredoc_margin = None  # None outside of a heredoc
    for index, line in enumerate(lines):
        if match := _INDENTED_SIGN.match(line):
            indent = match["indent"]
            if heredoc_margin is None or len(indent) == heredoc_margin + _HEREDOC_SIGN_INDENT:
                lines[index] = match["sign"].replace("~", "!") + indent + line[match.end() :]

        if heredoc_margin is None:
            if opening := _HEREDOC_START.match(line):
                heredoc_margin = len(opening["margin"])
        elif line.startswith("EOT", heredoc_margin):
            heredoc_margin = None
    return "\n".join(lines)
