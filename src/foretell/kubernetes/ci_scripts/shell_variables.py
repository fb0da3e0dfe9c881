"""Substitute the variables that a script or Makefile sets to one word, such as a chart's path.

A wrong value could hide a values file, so a variable stays unknown if the script may get it from
elsewhere: if its first assignment is indented, as in an `if`, or if `read` or `for` names it.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Mapping

_ASSIGNMENT = re.compile(
    r"""(?m)^([ \t]*+)(?:export |readonly )?(\w++)=("?)([\w./$][\w./${}-]*+|'\w[\w./-]*+')\3\r?$"""
)
_MAKE_OPERATOR = re.compile(r"(?m)^(\w++) *+:{0,2}= *+")
_MAKE_ASSIGNMENT = re.compile(
    r"( *+(?:[\w%.-]++: ++)?)(?:export |override )?(\w++) *+([+?]|:{0,2})=(.*+)"
)
"""The first group marks an assignment in a conditional, or for one target."""
_MAKE_REFERENCE = re.compile(r"(?<!\$)\$\((\w++)\)")
_MAKE_FUNCTION = re.compile(r"\$\([^()]*+\)")
_MAKE_CONDITIONAL = re.compile(r" *+ifn?(?:eq|def)\b")
_REFERENCE = re.compile(r"\$(\w++|\{\w++\})")
_BARE_NAME = re.compile(r"(?<![\w${/.-])\w++")
_MAX_NESTING = 8
_MAX_LENGTH = 200
_MAX_ALTERNATIVES = 8
_MAX_REFERENCES = 2000


def convert_make_variables(makefile: str) -> str:
    """Rewrite Make's variables as a shell's. A `?=` stays unknown, because callers override it."""
    lines = []
    depth = 0
    for line in _MAKE_REFERENCE.sub(r"${\1}", makefile).split("\n"):
        depth += bool(_MAKE_CONDITIONAL.match(line)) - line.lstrip().startswith("endif")
        # Indent as in a shell's `if`, so that `_read_assignments` treats it as conditional.
        indent = "  " if depth else ""
        line = _MAKE_OPERATOR.sub(r"\1=", line)
        lines.append(indent + line if _MAKE_ASSIGNMENT.fullmatch(line) else line)
    return "\n".join(lines)


def list_make_assignments(makefile: str) -> str:
    r"""Return a shell script with the assignments of a result of `convert_make_variables`.

    >>> list_make_assignments("A=--set a=1\nup: A += b").splitlines()
    ['A="--set a=1"', 'true && A+="b"']
    """
    statements = []
    for line in makefile.replace("\\\n", " ").split("\n"):
        if match := _MAKE_ASSIGNMENT.fullmatch(line):
            prefix, name, operator, value = match.groups()
            condition = "true && " if prefix or operator == "?" else ""
            value = value.partition("#")[0].replace('"', "").strip()
            for _ in range(_MAX_NESTING):  # Make's functions aren't valid shell syntax
                value = _MAKE_FUNCTION.sub("*", value)
            statements.append(f'{condition}{name}{"+" * (operator == "+")}="{value}"')
    return "\n".join(statements)


def expand_variables(script: str, commands: str) -> list[str]:
    """Return the script with its variables substituted, once for each value of a variable.

    If `commands` use several variables that each have several values, those stay unknown, because
    not every combination occurs.
    """
    if script.count("$") > _MAX_REFERENCES:
        return [script]

    used = {name.strip("{}") for name in _REFERENCE.findall(commands)}
    constants: dict[str, str] = {}
    choices = {}
    for name, words in _read_assignments(script).items():
        values = [_substitute(word, constants) for word in words]
        if len(values) > _MAX_ALTERNATIVES or max(map(len, values)) > _MAX_LENGTH:
            continue
        if len(values) == 1:
            constants[name] = values[0]
        elif name in used:
            choices[name] = values

    if len(choices) != 1:
        return [_substitute(script, constants)]
    name, values = choices.popitem()
    return [_substitute(script, constants | {name: value}) for value in values]


def _read_assignments(script: str) -> dict[str, list[str]]:
    """Return the values of each variable that only simple assignments set."""
    values = defaultdict[str, list[str]](list)
    for indent, name, _, value in _ASSIGNMENT.findall(script):
        is_conditional = bool(indent)
        has_default = name in values
        if has_default or not is_conditional:
            values[name].append(value.strip("'"))

    mentions = Counter(_BARE_NAME.findall(script))
    return {name: words for name, words in values.items() if len(words) == mentions[name]}


def _substitute(text: str, values: Mapping[str, str]) -> str:
    return _REFERENCE.sub(lambda match: values.get(match[1].strip("{}"), match[0]), text)
