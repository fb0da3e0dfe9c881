"""Decide which files are left out of an upload to HCP Terraform.

Terraform's docs compare `.terraformignore` with `.gitignore`, but its implementation
(hashicorp/go-slug, `internal/ignorefiles`) differs in ways that change a plan. This module follows
the implementation, because the apply gets the files that it selects:

- A rule matches whole paths. `legacy` excludes a file of that name, but not a directory's files.
- A rule without a leading "/" matches in every directory, and "!" can include files of an excluded
  directory.
- Apart from its wildcards, "." and "$", a rule is a regular expression. An invalid one matches
  nothing.
- The file is read as UTF-8 with LF or CRLF. A byte order mark is a part of the first rule.
"""

import posixpath
import re
import unicodedata
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from foretell.errors import AgentRejected
from foretell.frozen import Frozen
from foretell.terraform.names import CONFIGURATION_SUFFIXES, VAR_FILE_SUFFIXES
from foretell.text.patterns import make_matcher

IGNORE_FILE: Final = ".terraformignore"
DEFAULT_RULES: Final = (".terraform/", "!.terraform/modules/", ".git/")
"""Rules that precede those of the file."""

_MAX_RULES: Final = 1000
_MAX_RULE_LENGTH: Final = 512
_MAX_IGNORE_FILE_BYTES: Final = 256 * 1024

_TOKEN: Final = re.compile(r"(?P<rest>\*\*/?\Z)|\*\*/?|\\.|.")
_REGEX_BY_TOKEN: Final = {
    "**/": "(.*/)?",
    "**": "(.*/)?",
    "*": "[^/]*",
    "?": "[^/]",
    ".": r"\.",
    "$": r"\$",
}


class _Rule(Frozen):
    """One line of `.terraformignore`."""

    matches: Callable[[str], bool]
    is_negated: bool


class TerraformIgnore:
    """The rules of a `.terraformignore`. The last one that matches a path wins.

    >>> ignore = TerraformIgnore(["docs/", "!docs/policy.json", "legacy"])
    >>> ignore.is_excluded("iam/docs/setup.md"), ignore.is_excluded("iam/docs/policy.json")
    (True, False)
    >>> ignore.is_excluded("legacy/main.tf")
    False
    """

    def __init__(self, lines: Iterable[str]) -> None:
        stripped = [line.strip() for line in lines]
        patterns = [line for line in stripped if line not in ("", "!") and not line.startswith("#")]
        if len(patterns) > _MAX_RULES or any(len(line) > _MAX_RULE_LENGTH for line in patterns):
            raise AgentRejected(
                f".terraformignore: at most {_MAX_RULES} rules of {_MAX_RULE_LENGTH} "
                "characters are supported. Combine rules with wildcards"
            )

        self._rules = [_parse_rule(line) for line in (*DEFAULT_RULES, *patterns)]

    def is_excluded(self, path: str) -> bool:
        """Return whether the last rule that matches the path excludes it."""
        path = _normalize(path)
        last_match = next((rule for rule in reversed(self._rules) if rule.matches(path)), None)
        return last_match is not None and not last_match.is_negated

    def is_skipped(self, directory: str) -> bool:
        """Return whether Terraform skips a directory without testing the paths in it.

        It does if a rule that no negation follows matches `directory/`, unless the name without
        the slash is excluded too. So `docs/*` also excludes `docs/a/b`, but not before a negation.
        """
        path = _normalize(f"{directory}/")
        for rule in reversed(self._rules):
            if rule.is_negated:
                break
            if rule.matches(path):
                return not self.is_excluded(directory)
        return False


def is_state_or_credentials(path: str) -> bool:
    """Return whether Foretell never uploads the file, although Terraform would.

    >>> is_state_or_credentials("a/prod.tfstate.backup"), is_state_or_credentials("s3.tfstate.tf")
    (True, False)
    """
    name = posixpath.basename(path)
    if name.endswith((*CONFIGURATION_SUFFIXES, *VAR_FILE_SUFFIXES)):
        return False
    return ".tfstate." in f"{name}." or name in (".terraformrc", "terraform.rc")


def _normalize(text: str) -> str:
    # RE2 only accepts UTF-8, but a file name can have any bytes.
    valid_text = text.encode(errors="surrogateescape").decode(errors="replace")
    return unicodedata.normalize("NFC", valid_text)


def _parse_rule(line: str) -> _Rule:
    pattern = _normalize(line.removeprefix("!"))
    if pattern.endswith("/"):
        pattern += "**"
    pattern = pattern[1:] if pattern.startswith("/") else f"**/{pattern}"

    is_negated = line.startswith("!")
    try:
        return _Rule(make_matcher(f"^{_TOKEN.sub(_translate_token, pattern)}$"), is_negated)
    except ValueError as error:
        if "too large" in str(error):  # valid for Terraform, whose limit is higher
            raise AgentRejected(f"{IGNORE_FILE}: {line!r} is too complex: simplify it") from error
        return _Rule(lambda path: False, is_negated)


def _translate_token(token: re.Match[str]) -> str:
    return ".*" if token["rest"] else _REGEX_BY_TOKEN.get(token[0], token[0])


def read_ignore_file(path: Path) -> TerraformIgnore:
    """Return the rules of a file, or the defaults if it's missing. `path` must be safe to open."""
    if not path.is_file():
        return TerraformIgnore([])

    with path.open("rb") as file:
        content = file.read(_MAX_IGNORE_FILE_BYTES + 1)
    if len(content) > _MAX_IGNORE_FILE_BYTES:
        raise AgentRejected(
            f"{IGNORE_FILE} is over {_MAX_IGNORE_FILE_BYTES:,} bytes: combine rules with wildcards"
        )
    return TerraformIgnore(content.decode("utf-8", "replace").split("\n"))
