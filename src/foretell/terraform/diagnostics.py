"""Turn the output of a failed `terraform` into a short message with advice.

Terraform writes for a terminal: it draws boxes around errors, and quotes lines of the configuration
with their values.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from foretell.errors import AgentError, AgentRejected, AgentUnavailable
from foretell.secrets.masking import MASK, mask_credentials
from foretell.secrets.names import DEFAULT_NAMES, SecretNames
from foretell.text.wording import pluralize, shorten

MAX_CHARS: Final = 1500
_MAX_WARNINGS, _MAX_WARNING_CHARS = 5, 250
_REPORTED_WARNINGS: Final = ("Check block assertion failed",)
"""The plan's JSON has these too."""
NO_ALIASES: Final[Mapping[Path, str]] = {}
_BOX: Final = re.compile(r"(?m)^[╷│╵] ?|\x1b\[[0-9;]*m")
_SOURCE_EXCERPT: Final = re.compile(
    r"(?m)^(?: +\d+:|\d{4,}:| +[├│]).*\n?|^ *with\s+\S+ (?:as|set to) (?s:.*?)(?:\.$|\Z)"
)
"""The code that an error quotes, such as `  12:   name = var.db`, and the values below it.

Terraform writes those as `    │ var.db is "orders"`, and Terragrunt as `with local.db as "orders"`.
Nothing says which are secret: a file with a syntax error has no sensitive values yet.
"""
_INVALID_KEYWORD: Final = re.compile(
    r'"[^"\n]*"(?=\s+is\s+not\s+a\s+valid\s+(?:JSON|template\s+control)\s+keyword)'
)
_PREAMBLE: Final = re.compile(
    r"(?s)^Error: \w+ encountered problems during initiali.*?(?=^Error: )", re.M
)
"""`init` prints this before the errors of a configuration."""
_BLANK_LINES: Final = re.compile(r"\n\s*\n+")
_FIRST_ERROR: Final = re.compile(r"(?m)^Error: ")
_WARNING: Final = re.compile(r"(?ms)^Warning: .*?(?=^Error: |\Z)")
_TERRAGRUNT_SUMMARY: Final = re.compile(r"(?ms)^(?:error|\d+ errors) occurred:$.*")
"""Terragrunt repeats the errors that it has printed."""
_NO_OUTPUTS: Final = re.compile(r"(?<!\S)(\S+) is a dependency of \S+ but detected no outputs")
"""Terragrunt goes on to recommend mocks."""
_ASSIGNMENT: Final = re.compile(
    r"""([A-Za-z_][\w.-]{0,100})(["']?(?:\s*[=:]\s*|\s+is\s+))("[^"\n]*"|[^\s"',;=]{0,100}\d\S*)"""
)
_TRANSIENT_ERROR: Final = re.compile(
    r"(?i)connection (?:refused|reset)|no such host|i/o timeout|TLS handshake timeout"
    r"|context deadline exceeded|temporary failure in name resolution|unexpected EOF"
    r"|could not connect to|\b50[234]\b|\b429\b|too many requests|service unavailable|throttl"
)
_STATE_LOCK_ERROR: Final = "Error acquiring the state lock"
_ADVICE: Final[tuple[tuple[str, str], ...]] = (
    ("No value for required variable", "set it in one of the varFiles, or as TF_VAR_… in env"),
    ("Input variable is not set", "set it in one of the varFiles, or as TF_VAR_… in env"),
    ("Backend configuration changed", "set everything that the backend needs in backendConfig"),
    ("Backend initialization required", "set everything that the backend needs in backendConfig"),
    (
        "Failed to query available provider",
        "check the provider's source and version, and the network. To use a mirror, add HOME or "
        "TF_CLI_CONFIG_FILE to env",
    ),
    ("no file exists at", "Terraform gets only files in git, in its module or named by its code"),
    ("Provider registry", "check the provider's source and version, and the network"),
    ("Could not retrieve the list of available", "check the provider's source and version"),
    ("Inconsistent dependency lock file", "run init in the repository and commit the lock file"),
    ("No valid credential sources", "add the variables with the credentials to env, or HOME"),
    ("failed to get shared config profile", "profiles are in your home directory: add HOME to env"),
    (
        "Failed to download module",
        "for a private module, add git's credentials to env: HOME, SSH_AUTH_SOCK or GIT_CONFIG_…",
    ),
    ("Unsupported Terraform Core version", "set `bin` to a supported version"),
    ("Unsupported OpenTofu Core version", "set `bin` to a supported version"),
    ("error(s) occurred while configuring the backend", "check backendConfig"),
)


def make_error(
    command: str,
    output: str,
    path_aliases: Mapping[Path, str],
    mask: Callable[[str], str] = str,
    secret_names: SecretNames = DEFAULT_NAMES,
) -> AgentError:
    """Return the error for a failed command: AgentUnavailable if a retry may help.

    `command` is a name such as "terraform init". `path_aliases` maps paths to shorter names.
    `mask` masks known secrets, and `secret_names` recognizes the variables that hold secrets.
    """
    text = read_diagnostics(output, path_aliases, mask, secret_names)
    message = f"{command} failed: {text or 'no reason given'}"
    if _STATE_LOCK_ERROR in output:
        return AgentUnavailable(f"{message}\nanother run has locked the state; trying again")
    if advice := next((advice for phrase, advice in _ADVICE if phrase in output), ""):
        message += f"\n{advice}"
    if _TRANSIENT_ERROR.search(text) and not command.endswith("show"):
        return AgentUnavailable(message)
    return AgentRejected(message)


def read_diagnostics(
    output: str,
    path_aliases: Mapping[Path, str] = NO_ALIASES,
    mask: Callable[[str], str] = str,
    secret_names: SecretNames = DEFAULT_NAMES,
) -> str:
    """Return the errors in `output`, without boxes, quoted code, warnings, local paths or secrets.

    The text is cut at `MAX_CHARS`. See `make_error` for the parameters.
    """
    text = _PREAMBLE.sub("", _SOURCE_EXCERPT.sub("", _BOX.sub("", output)))
    text = _INVALID_KEYWORD.sub(MASK, text)
    for path, name in sorted(path_aliases.items(), key=lambda alias: -len(str(alias[0]))):
        text = text.replace(f"{path}/", f"{name}/" if name else "").replace(str(path), name or ".")
    if match := _NO_OUTPUTS.search(text):
        text = f"{match[1]} has no outputs: apply it first. Foretell never uses mock_outputs"
    if first_error := _FIRST_ERROR.search(text):
        text = _TERRAGRUNT_SUMMARY.sub("", _WARNING.sub("", text[first_error.start() :]))
    text = mask_credentials(mask(_ASSIGNMENT.sub(partial(_mask_assignment, secret_names), text)))
    text = _BLANK_LINES.sub("\n", text).strip().removeprefix("Error: ")
    return text if len(text) <= MAX_CHARS else text[:MAX_CHARS].rsplit("\n", 1)[0] + "\n…"


def format_warnings(
    warnings: Sequence[str], mask: Callable[[str], str], secret_names: SecretNames
) -> list[str]:
    """Return the first warnings on one line each: summary, place and the start of the details."""
    lines = []
    for warning in warnings:
        # Terraform wraps lines, also within a secret.
        summary, _, details = _SOURCE_EXCERPT.sub("", warning).partition("\n")
        text = read_diagnostics(" ".join(details.split()), NO_ALIASES, mask, secret_names)
        if not summary.startswith(_REPORTED_WARNINGS):
            lines.append(shorten(f"warning: {mask(summary)}: {text}", _MAX_WARNING_CHARS))
    omitted = len(lines[_MAX_WARNINGS:])
    return lines[:_MAX_WARNINGS] + ([pluralize(omitted, "more warning")] if omitted else [])


def _mask_assignment(secret_names: SecretNames, match: re.Match[str]) -> str:
    """Mask `password = "…"` or `var.password is "…"` in a Terraform error message.

    An unquoted value is only masked if it has a digit, so "the token is expired" stays readable.
    """
    name, separator, _ = match.groups()
    return f"{name}{separator}{MASK}" if secret_names.is_secret(name.split(".")[-1]) else match[0]
