"""Find the paths that a helmfile in the repository's root directory refers to.

A helmfile is assumed to read its whole directory. In the root, that would include all documentation
and source code. So there, only the paths that its files name count:

    helmfiles:
      - path: apps/web/helmfile.yaml       reads apps/web, but not docs/
      - path: "{{ .Values.directory }}"    may read anything

The search works on text, because the files are templates. It includes uncertain paths.
"""

import re
from collections.abc import Iterator

WHOLE_REPOSITORY = "."
_PATH = re.compile(r"(?:(?<![\w./@+-])|(?<=://))(?>\./)?+([\w.][\w./@+-]*+)([{$*%?\[]?)")
"""Matches a word, and the start of a variable or a wildcard that continues it."""
_READ_CALL = re.compile(r"""\b(?:readFile|readDir\w*+|isFile|isDir)\b *+("[^"]*+")?""")
"""Captures `"a.yaml"` in `readFile "a.yaml"`, and nothing for a computed path: `readFile $name`."""
_EXEC_CALL = re.compile(r"\{\{[^{}]{0,200}?\b(?:exec|envExec) ")
_COMPUTED_START = re.compile(
    r"""(?mx) (?: ^[ ]*+- | \b(?:path|chart|file): | [\[,] ) [ ]*+
        (?: ["']? (?:\./)? \{\{ (?!-?[ ]*+to(?:Yaml|Json))  # a template
          | (?:["']|["']?\./) [*?]                         # a wildcard
          | ["']? \./? ["']? [ ]*+ (?:$|[\],}]) )          # the directory itself
    """
)
"""Matches an entry whose first directory may be any: `path: {{ .Values.x }}`, `- "*/a"`, `- .`."""
_BASES = re.compile(r"(?m)^bases:.*+(?>\n[^a-zA-Z\n].*+|\n(?=\n))*+")
"""Matches the top-level key `bases` and its lines, up to the next top-level key."""


def list_named_paths(text: str, *, is_in_root: bool) -> Iterator[str]:
    """Yield the paths in a helmfile or a values template that may start at the root.

    A path ends at the first character of a variable or a wildcard: `apps/*.yaml` yields `apps/*`.

    Args:
        is_in_root: Whether the text is the root helmfile or one of its bases. Then any word may be
            a directory. In other files, a word such as `docs` is too common to count.
    """
    if _EXEC_CALL.search(text) or (is_in_root and _COMPUTED_START.search(text)):
        yield WHOLE_REPOSITORY

    for argument in _READ_CALL.findall(text):
        yield argument.strip('"') or WHOLE_REPOSITORY

    for path, variable in _PATH.findall(text):
        is_path = is_in_root or "/" in path or "." in path
        if is_path and path.strip("./"):
            yield path + variable


def list_included_files(text: str) -> Iterator[str]:
    """Yield the bases and the files that a template reads. Their paths start at the helmfile."""
    for block in _BASES.findall(text):
        yield from list_named_paths(block, is_in_root=False)
    for argument in filter(None, _READ_CALL.findall(text)):
        yield argument.strip('"')
