"""Find secrets in scripts, settings files, SQL and XML.

Such text is often a template or a fragment that no parser accepts, so this uses patterns. They find
values with a secret name (`--token abc`), and the passwords of well-known commands (`mysql -pabc`).

The text is untrusted. Length limits and possessive quantifiers (`++`, `*+`) keep the search linear.
All patterns are applied, so their order doesn't matter, and the keys of the tables are only labels.
Each pattern has more examples in tests/unit/secrets/test_pattern_examples.py.
"""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from foretell.secrets.names import SecretNames, is_password_name
from foretell.secrets.references import is_ref_or_setting
from foretell.secrets.search import PatternSet, Span

_RAW_STRING: Final = r""""[^"\n]*"|'[^'\n]*'"""
# `"a\"b"`, but not `"C:\" b="c"`, in which the backslash is a literal character.
_ESCAPED_STRING: Final = r'"(?>[^"\\\n]|\\.)*+(?<![= ])"(?![^\s,;)&|<>])'
_NESTED_STRING: Final = r'\\"[^"\\\n]*+\\"'  # as in `sh -c "login --token \"abc\""`
_QUOTED: Final = rf"{_ESCAPED_STRING}|{_NESTED_STRING}|{_RAW_STRING}"
_SHELL_WORD: Final = rf"(?:{_QUOTED}|[^\s\"'`;|&<>]+)"
_POWERSHELL_STRING: Final = rf"(?:{_RAW_STRING}){{1,9}}"  # a doubled quote is an escape
_POWERSHELL_SWITCH: Final = r"-(?:asplaintext|force)\b(?::\$true)?"
_OTHER_ARGUMENTS: Final = r"[^\n|;]{0,300}?"
_NEXT_KEY: Final = r"[\w.-]{1,99}="
_NEXT_KEY_WITH_SPACES: Final = r"[\w .-]{1,99}="  # `User Id=`
_NAME: Final = r"(?P<name>[A-Za-z_][\w.-]*+)"

# `password=` or `--token=`, but not the comparison `password==`.
_ASSIGNED_NAME = re.compile(rf"(?<![\w.-])-{{0,2}}{_NAME}[\"']?=(?!=)")
# The value after the `=`: all of `a,b`, but only the `a` of `a,ssl=True`.
_ASSIGNED_VALUE = re.compile(
    rf"{_QUOTED}"
    r"|[$<]\([^)\n]{0,1000}+\)"  # $(command) or <(command)
    rf"|(?>[^\s;,&\"']|,(?=\w)(?!{_NEXT_KEY}))++"  # unquoted, up to the next setting
)

# Notations besides `name=value`. The group `value` is masked if the group `name` is a secret name.
_NAME_AND_VALUE: Final = {
    # `--token abc`, but not `--token --verbose`.
    "option": re.compile(
        rf"(?<![\w-])--?(?P<name>[A-Za-z][\w-]++)[ \t]+(?!-)"
        rf"(?=(?P<value>{_SHELL_WORD}))"  # not consumed, as it may contain more options
    ),
    # `password: two words` or `$password = abc`, but not `password == abc`.
    "rest of line": re.compile(
        r"^[ \t]*(?:-[ \t]+)*"  # indentation and YAML list markers
        r"(?:export[ \t]+)?[\"']?(?:\$(?:env:)?)?"  # `export `, `$` or `$env:`
        r"(?P<name>[A-Za-z_][\w./-]*+)[\"']?"
        r"[ \t]*(?:=(?!=)|:(?=[ \t]))[ \t]*"  # `=` or `: `
        rf"(?P<value>[^\s;][^\n;]*+(?>;(?!{_NEXT_KEY_WITH_SPACES})[^\n;]*+)*+)",
        re.MULTILINE,
    ),
    # `{password: abc}` or `, "password": "abc"`, but not `{password}`.
    "inline map": re.compile(
        r"""[{,]\s*["']?(?P<name>[A-Za-z_][\w-]*+)["']?[ \t]*:"""
        r"""[ \t]*(?P<value>"(?:[^"\\\n]|\\.)*"|'[^'\n]*'|[^\s,}"']+)"""
    ),
    # `password = "abc"`, also with `=>` or `:=`, but not `password = read()`.
    "source code": re.compile(
        rf"(?<![\w.-]){_NAME}[\"']?[ \t]+(?:=>?|:=)[ \t]+(?P<value>{_QUOTED})"
    ),
    # `ENV TOKEN hunter22` or `token:hunter22`, but not `password required`.
    "two-word line": re.compile(
        rf"^[ \t]*+(?:ENV )?{_NAME}(?:[ \t]++|:)"
        r"(?=[^\s\d]*+\d)"  # require a digit, to skip prose
        r"(?P<value>[^\s:;=/]{8,}+);?$",
        re.MULTILINE,
    ),
    # `Host=db;Api Key=abc`, but not `Api Key=$KEY`.
    "key with spaces": re.compile(
        r"(?i)(?:^|;) ?(?P<name>(?:[a-z]++ ){1,2}key)=(?!\$)(?P<value>[^\s;]++)"
    ),
    # `<password>abc</password>`, but not `<password/>`.
    "XML element": re.compile(
        r"<(?P<name>[A-Za-z][\w.:-]*+)(?:\s[^<>]{0,300})?>(?P<value>[^<]+)</"
    ),
    # `<add key="ApiKey" value="abc"/>`, but not `<add key="ApiKey"/>`.
    "XML attributes": re.compile(
        r"""<[^<>]{0,300}?\s(?:key|name)=["'](?P<name>[^"'<>]+)["']"""
        r"""[^<>]{0,300}?\svalue=(?P<value>["'][^"'<>]+["'])"""
    ),
}


class _Command(NamedTuple):
    """A command, statement or connection string that has a password at a fixed position.

    Attributes:
        hint: For speed, the pattern runs only if the lowercased text contains this.
        pattern: Its only group captures the password.
    """

    hint: str
    pattern: re.Pattern[str]


def _command(*, hint: str, pattern: str) -> _Command:
    return _Command(hint, re.compile(pattern))


_COMMANDS: Final = {
    # `curl -u admin:abc`, but not `curl -u $USER:$PASS`.
    "curl": _command(
        hint="curl",
        pattern=rf"\bcurl\b{_OTHER_ARGUMENTS}\s(?:-u|--(?:proxy-)?user)[ =]?"
        r"""["']?[^\s:"'$]+:([^\s"']+)""",
    ),
    # `mysql -pabc`, but not `mysql -p db`, which prompts for the password.
    "attached -p": _command(
        hint=" -p",
        pattern=rf"\b(?:mysql\w*|mariadb\w*|sshpass)\b{_OTHER_ARGUMENTS}\s-p({_SHELL_WORD})",
    ),
    # `docker login -p abc`, but not `docker run -p 8080:80`.
    "separate -p": _command(
        hint=" -p",
        pattern=rf"\b(?:sshpass|login|useradd|usermod)\b{_OTHER_ARGUMENTS}"
        rf"\s-p[ \t]+({_SHELL_WORD})",
    ),
    # `vault login abc`, but not `vault login -method=oidc`.
    "Vault": _command(hint="vault login", pattern=rf"\bvault login[ \t]+(?!-)({_SHELL_WORD})"),
    # `requirepass abc`, but not `requirepass` at the end of a line.
    "redis.conf": _command(hint="requirepass", pattern=rf"\brequirepass[ \t]+({_SHELL_WORD})"),
    # `app:abc@tcp(db)`, but not `app@tcp(db)`.
    "Go MySQL DSN": _command(hint="@tcp(", pattern=r"\w:([^\s:]{1,256})@tcp\("),
    # `jdbc:oracle:thin:app/abc@db`, but not `jdbc:oracle:thin:@db`.
    "Oracle JDBC": _command(
        hint="jdbc:oracle", pattern=r"\bjdbc:oracle:\w{1,9}:\w{1,128}/([^\s:]{1,256})@"
    ),
    # `redis-cli -a abc`, but not `redis-cli ping; ls -a dir`.
    "redis-cli": _command(
        hint="redis-cli", pattern=rf"\bredis-cli\b{_OTHER_ARGUMENTS}\s-a[ \t]+({_SHELL_WORD})"
    ),
    # `echo abc | docker login --password-stdin`, but not `echo abc | wc`.
    "stdin": _command(
        hint="echo",
        pattern=rf"\becho[ \t]+(?:-n[ \t]+)?({_SHELL_WORD})[ \t]*"
        rf"\|{_OTHER_ARGUMENTS}(?:-stdin|passwd\b|sudo -S)",
    ),
    # `ConvertTo-SecureString abc`, but not `ConvertFrom-SecureString abc`.
    "PowerShell": _command(
        hint="securestring",
        pattern=rf"(?i)convertto-securestring(?:[ \t]+{_POWERSHELL_SWITCH}){{0,2}}"
        rf"[ \t]+(?:-string[: \t]+)?(?!{_POWERSHELL_SWITCH}|[#)])"
        rf"({_POWERSHELL_STRING}|{_SHELL_WORD})",
    ),
    # `'abc' | ConvertTo-SecureString`, but not `Get-Content 'file' | ConvertTo-SecureString`.
    "PowerShell pipe": _command(
        hint="securestring",
        pattern=rf"(?i)(?<!get-content )(?<!-path )({_POWERSHELL_STRING})"
        r"[ \t]*\|[ \t]*convertto-securestring",
    ),
    # `IDENTIFIED BY 'abc'`, but not `identified by name`.
    "MySQL user": _command(
        hint="identified",
        pattern=r"(?i:\bidentified(?: with \S+)? by)[ \t]+('[^'\n]*'|\"[^\"\n]*\")",
    ),
    # `CREATE USER app PASSWORD 'abc'`, but not `the password 'abc' is short`.
    "PostgreSQL user": _command(
        hint="password '",
        pattern=r"(?i:\b(?:user|role|login)\b[^;]{0,200}?\bpassword)[ \t]+('[^'\n]*')",
    ),
    # `machine host login me password abc`, but not `machine password reset`.
    ".netrc": _command(hint="machine", pattern=r"\bmachine\s+\S+\s+login\s+\S+\s+password\s+(\S+)"),
}
# Finds any command's hint in a single pass, ignoring case: `CURL`, but not `wget`.
_COMMAND_HINTS: Final = PatternSet(
    f"(?i){re.escape(command.hint)}" for command in _COMMANDS.values()
)

# A secret's name, which stays readable: `gcloud secrets … --secret db`, but not `app --secret abc`.
_SECRET_LOOKUP = re.compile(
    r"\b(?:secretsmanager|gcloud secrets)\b(?:[^|;&\n]|\\\n){0,300}?"
    rf"\s--secret(?:-id)?[= \t]+(?P<name>{_SHELL_WORD})"
)

_LOG_LEVEL: Final = r"(?i:trace|debug|info|notice|warn(?:ing)?|error|critical|fatal|off)"
# The text after `jwt=` in a list of loggers: `debug` or `warn,cache=info`, but not `debug,abc`.
_LOG_LEVELS: Final = re.compile(
    rf"{_LOG_LEVEL}(?>[,; ]++(?:[\w.:/*-]{{1,99}}[:=] ?)?{_LOG_LEVEL}\b)*+"
)


def find_secrets_in_script(text: str, names: SecretNames) -> Iterator[Span]:
    """Yield the (start, end) offsets of secrets, which may overlap. Skip references.

    >>> list(find_secrets_in_script("run --token abc --password $PASSWORD", SecretNames()))
    [(12, 15)]
    """
    secret_name_starts = set()
    if "--sec" in text:
        secret_name_starts = {match.start("name") for match in _SECRET_LOOKUP.finditer(text)}

    for start, end in _match_patterns(text, names):
        if start in secret_name_starts:
            continue
        if not is_ref_or_setting(text[start:end].strip(" \t\r\\\"',")):
            yield start, end


def may_have_named_secret(text: str, names: SecretNames) -> bool:
    """Quickly check for a name such as `token`, or a command that takes a password."""
    return names.may_occur_in(text) or bool(_COMMAND_HINTS.find_matching(text))


def _match_patterns(text: str, names: SecretNames) -> Iterator[Span]:
    yield from _find_assignments(text, names)

    for pattern in _NAME_AND_VALUE.values():
        for match in pattern.finditer(text):
            if _is_secret_setting(match["name"], match["value"], names):
                yield match.span("value")

    lowered = text.lower()
    for command in _COMMANDS.values():
        if command.hint in lowered:
            yield from (match.span(1) for match in command.pattern.finditer(text))


def _find_assignments(text: str, names: SecretNames) -> Iterator[Span]:
    """Yield the secret values of `name=value`, even if nested as in `--set=password=…`."""
    previous_secret_end = 0
    for assignment in _ASSIGNED_NAME.finditer(text):
        if assignment.start() < previous_secret_end or not names.is_secret(assignment["name"]):
            continue
        value = _ASSIGNED_VALUE.match(text, assignment.end())
        if value and _is_secret_setting(assignment["name"], value[0], names):
            previous_secret_end = value.end()
            yield value.span()


def _is_secret_setting(name: str, value: str, names: SecretNames) -> bool:
    """Return whether the name is secret, and isn't just that of a logger, as in `jwt=debug`."""
    if not names.is_secret(name):
        return False
    may_be_logger = names.get_override(name) is None and not is_password_name(name)
    return not (may_be_logger and _LOG_LEVELS.fullmatch(value.strip("\"' ")))
