"""Match the path patterns of Foretell's own settings, such as `discovery.exclude`.

The syntax is that of a `.gitignore` line that starts with `/`:

- A pattern starts at the root of the repository.
- `*`, `?` and `[a-z]` match within one name, including a leading dot. `**` matches any directories.
- A directory covers its contents.

pathspec translates a pattern to a regular expression, and RE2 runs it. Python's own engine would
take exponential time for a pattern such as `*a*a*a*a*a*a*b`, which a pull request can supply.
"""

from collections.abc import Callable, Iterable
from functools import lru_cache

from foretell.text.paths import join, list_parents
from foretell.text.patterns import make_matcher


def compile_gitignore_pattern(pattern: str) -> Callable[[str], bool]:
    """Return a function that tests whether a path, or a directory above it, matches a pattern.

    Raises:
        ValueError: The pattern is invalid, for example `[z-a]`.
    """
    from pathspec.patterns.gitignore.spec import GitIgnoreSpecPattern  # slow to import

    expression, _ = GitIgnoreSpecPattern.pattern_to_regex(pattern)
    if expression is None:  # git ignores a line with an unclosed bracket
        return lambda path: False

    matches = make_matcher(f"(?s){expression}")
    # RE2 only accepts UTF-8, but a file name can have any bytes.
    return lambda path: matches(path.encode(errors="replace").decode())


@lru_cache(maxsize=1024)
def compile_path_pattern(pattern: str) -> Callable[[str], bool]:
    """Like `compile_gitignore_pattern`, for a pattern that starts at the repository's root."""
    pattern = _normalize(pattern)

    # The literal comparison lets users name a directory such as `pages/[id]`.
    def matches_literally(path: str) -> bool:
        return pattern in ("", path) or path.startswith(f"{pattern}/")

    if not has_wildcard(pattern):
        return matches_literally

    matches_wildcards = compile_gitignore_pattern(f"/{pattern}")
    return lambda path: matches_literally(path) or matches_wildcards(path)


def matches_any(path: str, patterns: Iterable[str]) -> bool:
    """Return whether a path, or a directory above it, matches one of the patterns."""
    return any(compile_path_pattern(pattern)(path) for pattern in patterns)


def expand_pattern(pattern: str, paths: frozenset[str]) -> list[str]:
    """Return the paths that a pattern names, sorted, without the contents of named directories.

    Args:
        paths: All files and directories of a repository. Its root is "".
    """
    pattern = _normalize(pattern)
    if not has_wildcard(pattern):
        return [pattern] if pattern in paths else []

    covered = set(filter(compile_path_pattern(pattern), paths))
    return sorted(path for path in covered if covered.isdisjoint(list_parents(path)))


def has_wildcard(pattern: str) -> bool:
    """Return whether a pattern is more than a plain path."""
    return any(character in pattern for character in "*?[")


def _normalize(pattern: str) -> str:
    """Return a pattern without `./`, outer slashes and a final `**`. The root becomes ""."""
    return f"/{join(pattern)}".removesuffix("/**").strip("/")
