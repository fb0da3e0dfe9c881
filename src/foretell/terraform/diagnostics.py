"""Turn the output of a failed `terraform` into a short message with advice.

Terraform writes for a terminal: it draws boxes around errors, and quotes lines of the configuration
with their values.
"""

import re
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import Final

from foretell.errors import AgentError, AgentRejected, AgentUnavailable
from foretell.secrets.masking import MASK, mask_credentials
from foretell.secrets.names import SecretNames
from foretell.text.wording import describe_cut, pluralize, shorten

MAX_CHARS: Final = 1500
_MAX_WARNINGS: Final = 5
_MAX_WARNING_CHARS: Final = 250
_WARNINGS_IN_PLAN: Final = ("Check block assertion failed",)
"""Warnings to skip, because the plan's JSON reports them too."""
_BOX: Final = re.compile(r"(?m)^(?:  )?[╷│╵] ?|\x1b\[[0-9;]*m")
"""The frame around an error, which Terragrunt may indent, and color codes."""
_SOURCE_EXCERPT: Final = re.compile(
    r"(?m)^(?: +\d+:|\d{4,}:| +[├│]).*\n?"  # a numbered line of code, or a value below it
    r"|^ *with\s+\S+ (?:as|set to) (?s:.*?)(?:\.$|\Z)"  # Terragrunt's values, up to a final period
)
"""The code that an error quotes, such as `  12:   name = var.db`, and the values below it.

Terraform writes those as `    │ var.db is "orders"`, and Terragrunt as `with local.db as "orders"`.
All of them are removed, because Terraform can't mark the sensitive ones if a file doesn't parse.
"""
_INVALID_KEYWORD: Final = re.compile(
    r'"[^"\n]*"(?=\s+is\s+not\s+a\s+valid\s+(?:JSON|template\s+control)\s+keyword)'
)
"""The input that a syntax error quotes, as in `"hunter2" is not a valid JSON keyword`."""
_PREAMBLE: Final = re.compile(
    r"(?s)^Error: \w+ encountered problems during initiali.*?(?=^Error: )", re.M
)
"""`init` prints this before the errors of a configuration."""
_BLANK_LINES: Final = re.compile(r"\n\s*\n+")
_FIRST_ERROR: Final = re.compile(r"(?m)^Error\b")
"""Some errors have no title, such as `Error refreshing state: …`."""
_WARNING: Final = re.compile(r"(?ms)^Warning: .*?(?=^Error\b|\Z)")
_TERRAGRUNT_SUMMARY: Final = re.compile(r"(?ms)^(?:error|\d+ errors) occurred:$.*")
"""Terragrunt's final list of errors, which mostly repeats those that it has printed."""
_NO_DEPENDENCY: Final = 'There is no variable named "dependency"'
"""Terragrunt prints this if it can't read a dependency. The cause may only be in its summary."""
_NO_OUTPUTS: Final = re.compile(r"(?<!\S)(\S+) is a dependency of \S+ but detected no outputs")
"""This error of Terragrunt is replaced, because it recommends `mock_outputs`."""
_ASSIGNMENT: Final = re.compile(
    r"([A-Za-z_][\w.-]{0,100})"  # a name
    r"""(["']?(?:\s*[=:]\s*|\s+is\s+))"""  # its closing quote, if any, and `=`, `:` or `is`
    r"""("[^"\n]*"|[^\s"',;=]{0,100}\d\S*)"""  # a quoted value, or a word with a digit
)
_TRANSIENT_ERROR: Final = re.compile(
    r"(?i)connection (?:refused|reset)|no such host|i/o timeout|TLS handshake timeout"
    r"|context deadline exceeded|temporary failure in name resolution|unexpected EOF"
    r"|could not connect to|\b50[234]\b|\b429\b|too many requests|service unavailable|throttl"
)
_STATE_LOCK_ERROR: Final = "Error acquiring the state lock"
_UNKNOWN_SYNTAX: Final = re.compile(r"Unsupported (?:argument|block type)|Call to unknown function")
_VERSION_ADVICE: Final = (
    "pin a supported version in .terraform-version or .opentofu-version. `bin` and "
    "FORETELL_TERRAFORM win over a pin"
)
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
    (
        "no file exists at",
        "Terraform gets only files that are in git, and that are in its module's directory or "
        "referenced in its code",
    ),
    (
        "External Program",
        "the program runs in a sandbox, on a copy of only this stack's files and without `.git`. "
        "Name any other path in a comment such as `# reads ../data`, and list variables in env",
    ),
    ("Provider registry", "check the provider's source and version, and the network"),
    ("Could not retrieve the list of available", "check the provider's source and version"),
    ("Inconsistent dependency lock file", "run init in the repository and commit the lock file"),
    ("No valid credential sources", "add the variables with the credentials to env, or HOME"),
    ("failed to get shared config profile", "profiles are in your home directory: add HOME to env"),
    (
        "Failed to download module",
        "for a private module, add git's credentials to env: HOME, SSH_AUTH_SOCK or GIT_CONFIG_…",
    ),
    ("Unsupported Terraform Core version", _VERSION_ADVICE),
    ("Unsupported OpenTofu Core version", _VERSION_ADVICE),
    ("error(s) occurred while configuring the backend", "check backendConfig"),
)
"""Pairs of a phrase in the output and the advice for it. The first match is used."""


def make_error(
    command: str,
    output: str,
    *,
    mask: Callable[[str], str],
    secret_names: SecretNames,
    directories: Collection[Path] = (),
    version_advice: Collection[str] = (),
) -> AgentError:
    """Return the error for a failed command: AgentUnavailable if a retry may help.

    `command` is a name such as "terraform init". `version_advice` is added to an error that a later
    release may not have. See `read_diagnostics` for the other arguments.
    """
    text = read_diagnostics(output, mask=mask, secret_names=secret_names, directories=directories)
    message = f"{command} failed: {text or 'no reason given'}"
    if _STATE_LOCK_ERROR in output:
        return AgentUnavailable(f"{message}\nanother run has locked the state; trying again")

    if advice := next((advice for phrase, advice in _ADVICE if phrase in output), ""):
        message += f"\n{advice}"
    elif _UNKNOWN_SYNTAX.search(output):
        message = "\n".join(filter(None, (message, *version_advice)))
    if _TRANSIENT_ERROR.search(text) and not command.endswith("show"):
        return AgentUnavailable(message)
    return AgentRejected(message)


def read_diagnostics(
    output: str,
    *,
    mask: Callable[[str], str],
    secret_names: SecretNames,
    directories: Collection[Path] = (),
) -> str:
    r"""Return the errors in `output`, without boxes, quoted code, warnings, local paths or secrets.

    The text is cut at `MAX_CHARS`.

    Args:
        mask: Masks the known secrets in a text.
        secret_names: Recognizes the variables that hold secrets.
        directories: Paths in these local directories become relative.

    >>> output = '│ Error: Bad pin 1234\n│   on a.tf line 3:\n│    3: pin = "1234"\n'
    >>> def mask(text):
    ...     return text.replace("1234", MASK)
    >>> read_diagnostics(output, mask=mask, secret_names=SecretNames())
    'Bad pin ***\n  on a.tf line 3:'
    """
    text = _BOX.sub("", output)
    text = _SOURCE_EXCERPT.sub("", text)
    text = _PREAMBLE.sub("", text)
    text = _INVALID_KEYWORD.sub(MASK, text)
    text = _make_paths_relative(text, directories)
    text = _select_errors(text)

    # Mask before cutting the text, because half of a secret wouldn't be recognized.
    text = _mask_assignments(text, secret_names)
    text = mask_credentials(mask(text))

    text = _BLANK_LINES.sub("\n", text).strip().removeprefix("Error: ")
    if len(text) <= MAX_CHARS:
        return text
    whole_lines = text[:MAX_CHARS].rsplit("\n", 1)[0]
    return f"{whole_lines}\n{describe_cut(len(text) - len(whole_lines))}"


def format_warnings(
    warnings: Sequence[str], mask: Callable[[str], str], secret_names: SecretNames
) -> list[str]:
    """Return the first warnings on one line each: summary, location and start of the details."""
    lines = []
    for warning in warnings:
        summary, _, details = _SOURCE_EXCERPT.sub("", warning).partition("\n")
        # Join the lines before masking, because Terraform also wraps them within a secret.
        text = read_diagnostics(" ".join(details.split()), mask=mask, secret_names=secret_names)
        if not summary.startswith(_WARNINGS_IN_PLAN):
            lines.append(shorten(f"warning: {mask(summary)}: {text}", _MAX_WARNING_CHARS))

    if len(lines) <= _MAX_WARNINGS:
        return lines
    return [*lines[:_MAX_WARNINGS], pluralize(len(lines) - _MAX_WARNINGS, "more warning")]


def _make_paths_relative(text: str, directories: Collection[Path]) -> str:
    # Start with the longest directory, so that a parent doesn't replace only a part of it.
    for directory in sorted(map(str, directories), key=len, reverse=True):
        text = text.replace(f"{directory}/", "").replace(directory, ".")
    return text


def _select_errors(text: str) -> str:
    """Return only the errors in a text, or the whole text if it has no `Error:` line."""
    if match := _NO_OUTPUTS.search(text):
        return f"{match[1]} has no outputs: apply it first. Foretell never uses mock_outputs"

    summary = _TERRAGRUNT_SUMMARY.search(text)
    if summary and _NO_DEPENDENCY in summary[0]:
        causes = [entry for entry in summary[0].split("\n* ")[1:] if _NO_DEPENDENCY not in entry]
        if causes:
            return "\n".join(
                ["cannot read the outputs of a dependency:", *map(_describe_cause, causes)]
            )

    first_error = _FIRST_ERROR.search(text)
    if first_error is None:
        return text
    errors = _WARNING.sub("", text[first_error.start() :])
    return _TERRAGRUNT_SUMMARY.sub("", errors)


def _describe_cause(entry: str) -> str:
    """Return an entry of Terragrunt's summary: a line, and the indented output of a command."""
    title, _, output = entry.replace("\n  ", "\n").partition("\n")
    return f"{title.partition('/.terragrunt-cache/')[0]}\n{_select_errors(output)}"


def _mask_assignments(text: str, secret_names: SecretNames) -> str:
    """Mask the values of variables with secret names. An unquoted value needs to have a digit.

    >>> _mask_assignments('var.password is "word", token=abc123', SecretNames())
    'var.password is ***, token=***'
    >>> _mask_assignments('the token is expired, region = "eu"', SecretNames())
    'the token is expired, region = "eu"'
    """

    def mask_value(match: re.Match[str]) -> str:
        name, separator, _ = match.groups()
        is_secret = secret_names.is_secret(name.split(".")[-1])
        return f"{name}{separator}{MASK}" if is_secret else match[0]

    return _ASSIGNMENT.sub(mask_value, text)
