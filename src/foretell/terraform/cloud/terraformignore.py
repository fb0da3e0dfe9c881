"""Decide which files are left out of an upload to HCP Terraform."""

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from foretell.errors import AgentRejected
from foretell.frozen import Frozen
from foretell.text.globs import compile_gitignore_pattern

IGNORE_FILE: Final = ".terraformignore"
DEFAULT_RULES: Final = (".git/", ".terraform/", "!.terraform/modules/")
"""Rules that apply by default (HCP Terraform, "Excluding files from upload")."""
ALWAYS_EXCLUDED: Final = ("*.tfstate", "*.tfstate.*", ".terraformrc", "terraform.rc")
"""State files and credentials. A `!` rule can't include them."""

_MAX_RULES: Final = 1000
_MAX_RULE_LENGTH: Final = 512
_MAX_IGNORE_FILE_BYTES: Final = 256 * 1024


class _Rule(Frozen):
    """One line of `.terraformignore`. `matches` is true for a path and for all paths below it."""

    matches: Callable[[str], bool]
    is_negated: bool


class TerraformIgnore:
    """The rules of a `.terraformignore`. The last one that matches a path wins.

    Unlike in `.gitignore`, a pattern without a leading "/" matches in every directory, and "!" can
    include files of an excluded directory.

    >>> ignore = TerraformIgnore(["docs/", "!docs/policy.json", "!*.tfstate"])
    >>> ignore.is_excluded("iam/docs/setup.md"), ignore.is_excluded("iam/docs/policy.json")
    (True, False)
    >>> ignore.is_excluded("prod.tfstate")
    True
    """

    def __init__(self, lines: Iterable[str]) -> None:
        stripped = [line.strip() for line in lines]
        patterns = [line for line in stripped if line.strip("!/") and not line.startswith("#")]
        if len(patterns) > _MAX_RULES or any(len(line) > _MAX_RULE_LENGTH for line in patterns):
            raise AgentRejected(
                f".terraformignore: at most {_MAX_RULES} rules of {_MAX_RULE_LENGTH} "
                "characters are supported"
            )

        self._rules = [_parse_rule(line) for line in (*DEFAULT_RULES, *patterns)]
        self._always_excluded = [_parse_rule(line) for line in ALWAYS_EXCLUDED]

    def is_excluded(self, path: str) -> bool:
        """Return whether the file is excluded. `path` starts at the archive's root."""
        if any(rule.matches(path) for rule in self._always_excluded):
            return True
        last_match = next((rule for rule in reversed(self._rules) if rule.matches(path)), None)
        return last_match is not None and not last_match.is_negated


def _parse_rule(line: str) -> _Rule:
    pattern = line.removeprefix("!")
    if not pattern.startswith("/"):
        pattern = f"**/{pattern}"  # git would anchor a pattern that contains a slash

    try:
        return _Rule(compile_gitignore_pattern(pattern), is_negated=line.startswith("!"))
    except ValueError as error:
        raise AgentRejected(f".terraformignore: {line!r}: {error}") from error


def read_ignore_file(directory: Path) -> TerraformIgnore:
    """Return the rules for `directory`. If its file is missing or a symlink, use the defaults."""
    path = directory / IGNORE_FILE
    if path.is_symlink() or not path.is_file():
        return TerraformIgnore([])

    with path.open("rb") as file:
        content = file.read(_MAX_IGNORE_FILE_BYTES + 1)
    if len(content) > _MAX_IGNORE_FILE_BYTES:
        raise AgentRejected(f"{IGNORE_FILE} is over {_MAX_IGNORE_FILE_BYTES:,} bytes")
    return TerraformIgnore(content.decode("utf-8", "replace").splitlines())
