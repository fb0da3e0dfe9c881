"""Find values with a secret name in scripts, settings files, SQL and XML.

Such a text is often a template or a fragment, so this matches patterns and parses nothing.
"""

import re
from collections.abc import Iterator
from typing import Final

from foretell.secrets.names import SecretNames
from foretell.secrets.readable import is_ref_or_setting
from foretell.secrets.search import PatternSet, Span

_QUOTED: Final = r""""[^"\n]*"|'[^'\n]*'"""
_WORD: Final = rf"(?:{_QUOTED}|[^\s\"'`;|&<>]+)"
_ARGUMENTS: Final = r"[^\n|;]{0,300}?"
"""The arguments of a command. Their length is limited so that the search takes linear time."""

_ASSIGNED_NAME = re.compile(r"(?<![\w.-])-{0,2}([A-Za-z_][\w.-]*+)[\"']?=(?!=)")
_ASSIGNED_VALUE = re.compile(
    rf"{_QUOTED}|\$\([^)\n]{{0,1000}}+\)|(?>[^\s;,&\"']|,(?=\w)(?![\w.-]{{1,99}}=))++"
)
_NAME_AND_VALUE: Final = (
    re.compile(rf"(?<![\w-])--?([A-Za-z][\w-]++)[ \t]+(?!-)({_WORD})"),  # --name value
    re.compile(  # the whole line after `name:`, `name =` or `$name =`
        r"^[ \t]*(?:-[ \t]+)*(?:export[ \t]+)?[\"']?(?:\$(?:env:)?)?([A-Za-z_][\w./-]*+)[\"']?"
        r"[ \t]*(?:=(?!=)|:(?=[ \t]))[ \t]*([^\s;][^\n;]*+(?>;(?![\w .-]{1,99}=)[^\n;]*+)*+)",
        re.MULTILINE,
    ),
    re.compile(  # {name: value}
        r"""[{,]\s*["']?([A-Za-z_][\w-]*+)["']?[ \t]*:"""
        r"""[ \t]*("(?:[^"\\\n]|\\.)*"|'[^'\n]*'|[^\s,}"']+)"""
    ),
    re.compile(rf"(?<![\w.-])([A-Za-z_][\w.-]*+)[\"']?[ \t]+(?:=>?|:=)[ \t]+({_QUOTED})"),  # code
    re.compile(  # a line of `name value` or `name:value`. Requires a digit, to skip prose.
        r"^[ \t]*+(?:ENV )?([A-Za-z_][\w.-]*+)(?:[ \t]++|:)(?=[^\s\d]*+\d)([^\s:;=/]{8,}+);?$",
        re.MULTILINE,
    ),
    re.compile(r"(?i)(?:^|;) ?((?:[a-z]++ ){1,2}key)=(?!\$)([^\s;]++)"),  # Api Key=value;
    re.compile(r"<([A-Za-z][\w.:-]*+)(?:\s[^<>]{0,300})?>([^<]+)</"),  # <name>value</name>
    re.compile(  # <add key="name" value="value"/>
        r"""<[^<>]{0,300}?\s(?:key|name)=["']([^"'<>]+)["'][^<>]{0,300}?\svalue=(["'][^"'<>]+["'])"""
    ),
)
"""Notations besides `name=value`. Group 1 is the name, and group 2 the value."""
_COMMANDS: Final = tuple(
    (hint, re.compile(pattern.replace("WORD", _WORD).replace("ARGUMENTS", _ARGUMENTS)))
    for hint, pattern in (
        ("curl", r"""\bcurl\bARGUMENTS\s(?:-u|--(?:proxy-)?user)[ =]?["']?[^\s:"'$]+:([^\s"']+)"""),
        (" -p", r"\b(?:mysql\w*|mariadb\w*|sshpass)\bARGUMENTS\s-p(WORD)"),
        (" -p", r"\b(?:sshpass|login|useradd|usermod)\bARGUMENTS\s-p[ \t]+(WORD)"),
        ("vault login", r"\bvault login[ \t]+(?!-)(WORD)"),
        ("requirepass", r"\brequirepass[ \t]+(WORD)"),
        ("@tcp(", r"\w:([^\s:]{1,256})@tcp\("),
        ("jdbc:oracle", r"\bjdbc:oracle:\w{1,9}:\w{1,128}/([^\s:]{1,256})@"),
        ("redis-cli", r"\bredis-cli\bARGUMENTS\s-a[ \t]+(WORD)"),
        ("echo", r"\becho[ \t]+(?:-n[ \t]+)?(WORD)[ \t]*\|ARGUMENTS(?:-stdin|passwd\b|sudo -S)"),
        ("securestring", r"(?i:convertto-securestring(?: -string)?)[ \t]+(WORD)"),
        ("identified", r"(?i:\bidentified(?: with \S+)? by)[ \t]+('[^'\n]*'|\"[^\"\n]*\")"),
        ("password '", r"(?i:\b(?:user|role|login)\b[^;]{0,200}?\bpassword)[ \t]+('[^'\n]*')"),
        ("machine", r"\bmachine\s+\S+\s+login\s+\S+\s+password\s+(\S+)"),
    )
)
"""(hint, pattern) for each command that takes a password. The pattern captures the password.

For speed, a pattern runs only if the lowercased text contains its hint.
"""
_SECRET_LOOKUP = re.compile(
    r"\b(?:secretsmanager|gcloud secrets)\b(?:[^|;&\n]|\\\n){0,300}?"
    rf"\s--secret(?:-id)?[= \t]+({_WORD})"
)
"""A command that reads from a cloud's secret manager. Group 1 is a secret's name, not its value."""
_COMMAND_HINTS: Final = PatternSet(f"(?i){re.escape(hint)}" for hint, _ in _COMMANDS)


def may_have_named_secret(text: str, names: SecretNames) -> bool:
    """Return whether the text may have a name such as `token`, or a command with a password."""
    return names.may_occur_in(text) or bool(_COMMAND_HINTS.find_matching(text))


def find_secrets_in_script(text: str, names: SecretNames) -> Iterator[Span]:
    """Yield the spans of secrets in text such as `password=…` or `--token …`.

    Skips references such as `$TOKEN`. The spans may overlap.
    """
    # In `aws secretsmanager … --secret-id NAME`, the value is just the secret's name.
    skipped = {match.start(1) for match in _SECRET_LOOKUP.finditer(text)} if "--sec" in text else ()
    for start, end in _match_patterns(text, names):
        if start not in skipped and not is_ref_or_setting(text[start:end].strip(" \t\r\"',")):
            yield start, end


def _match_patterns(text: str, names: SecretNames) -> Iterator[Span]:
    yield from _find_assignments(text, names)
    for pattern in _NAME_AND_VALUE:
        yield from (match.span(2) for match in pattern.finditer(text) if names.is_secret(match[1]))
    lowered = text.lower()
    for hint, pattern in _COMMANDS:
        if hint in lowered:
            yield from (match.span(1) for match in pattern.finditer(text))


def _find_assignments(text: str, names: SecretNames) -> Iterator[Span]:
    """Yield the secret values of `name=value`, even if nested as in `--set=password=…`."""
    value_end = 0
    for name in _ASSIGNED_NAME.finditer(text):
        is_secret = name.start() >= value_end and names.is_secret(name[1])
        if is_secret and (value := _ASSIGNED_VALUE.match(text, name.end())):
            value_end = value.end()
            yield value.span()
