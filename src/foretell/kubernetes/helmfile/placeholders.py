"""Edit a repository's files so that helmfile needs no tool, variable or secret backend.

Safety doesn't depend on these edits: if one is missed, the confined helmfile fails.
Source: helmfile's docs, "Templating", "Hooks" and "Secrets".
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from foretell.kubernetes.sources.specs import PLACEHOLDER_PREFIX

SECRET = f"{PLACEHOLDER_PREFIX}secret"
EXEC, ENCRYPTED = "exec", "encrypted values"

_STATE_KEY = re.compile(r"(?m)^(?:releases|templates|environments|hooks):")
_LITERAL = (
    r"""(?:"(?>[^"\\\n]|\\.)*+"?|`[^`]*+`?|'(?>[^'\\\n]|\\.)*+'?|/\*(?>[^*]|\*(?!/))*+(?:\*/)?)"""
)
"""A string, character or comment, as in Go's text/template. Its text may be `}}`."""
_ACTION = re.compile(rf"\{{\{{(?>{_LITERAL}|\\.|[^}}]|\}}(?!\}}))*+")
"""Outside of a literal, Go refuses a backslash. It escapes the quotes of a template in YAML."""
_FUNCTIONS = (
    r"requiredEnv|env|expandenv|exec|envExec|rand(?:AlphaNum|Alpha|Numeric|Ascii)|uuidv4|now"
    r"|tpl|fetchSecretValue|expandSecretRefs|getHostByName|randInt|randBytes|shuffle|ago"
)
"""The functions whose result can differ in a deployment. `tpl` can call the others."""
_CALL = re.compile(
    rf"(?P<text>{_LITERAL}|\\.)|(?<![\w.$])(?P<function>{_FUNCTIONS})\b"
    r'(?:[ \t]++(?P<quote>\\?"|`)(?P<name>\w++)(?P=quote))?'
)
_INCLUDED_FILE = re.compile(r'tpl\s++\(\s*+readFile\s++"[^"\\]++"\s*+\)')
"""The uses of a file that is included this way are found in that file."""
_READERS = ("requiredEnv", "env", "expandenv", "exec", "envExec")
_MAX_NESTING = 3
_ONLY_PRINTS = re.compile(r"\{\{-?\s*+env\s++\S++\s*+(?>\|\s*+(?:s?quote|b64enc)\s*+)*+-?")
_OVERRIDDEN = re.compile(r"""\bchartPath["']?\s*+:|(?<![\w)])\.Chart\b(?!\.)""")
"""A plan's option `--chart` overwrites a release's `chartPath`, and sets `.Chart` in templates."""
_REFERENCE = re.compile(r"(?:secret)?ref\+(?=[\w%]{1,40}://)")
_REFERENCED_FILE = re.compile(r"ref\+(?:file|sops|tfstate)://([^\s#?+\"']++)")
_ENCRYPTED = re.compile(r"ENC\[AES256_GCM,[^\[\]\s]*+\]")
_EVENTS = re.compile(r"events\"?:(?>[\s\[\],\"'-]++|(?:pre|post)\w++(?!:)|cleanup)++")
_PLAN_EVENT = re.compile(r"prepare|cleanup")
_ENVIRONMENTS = re.compile(r"(?m)^environments:.*+(?>\n(?![\w-]).*+)*+")
_FLOW_LIST = re.compile(r"(?m)^( ++)(values|secrets): *+\[((?>[^\[\]{}\n]|\{\{|\}\})*+)\] *+$")
_LIST = r"(values|secrets): *+$((?>\n(?:\1[ -].*+| *+(?:#.*+)?$))*+)"
_LISTS = re.compile(rf"(?m)^( ++){_LIST}(?:((?>\n\1\w++: \w.*+)*+)\n\1{_LIST})?")
"""Matches the `values` and `secrets` of an environment, and the fields between them."""
_ITEM = re.compile(r"\n *+- ")


@dataclass(frozen=True, slots=True)
class EditedFile:
    """A file's new text. `needs` names what it uses, such as `requiredEnv`.

    `references` are the paths of the files that a secret backend would read. `uses` are the
    template actions and the lines that get a value which a plan can't know. `variables` are the
    names that calls of `env` have.
    """

    text: str
    needs: frozenset[str] = frozenset()
    references: tuple[str, ...] = ()
    uses: frozenset[str] = frozenset()
    variables: frozenset[str] = frozenset()


def edit_file(path: str, text: str) -> EditedFile:
    """Replace what helmfile can't evaluate in a plan with placeholders, and turn off hooks."""
    needs = set[str]()
    is_state = bool(_STATE_KEY.search(text))
    is_template = is_state or path.endswith((".gotmpl", ".tpl"))
    edited = _ACTION.sub(lambda action: _edit_action(action[0], needs), text)
    calls = list(_find_calls(text))
    # In other files, such text is usually a template for another tool, such as Helm.
    if not is_template:
        edited = text
        calls = [(action, call) for action, call in calls if call["function"] in _READERS]
    uses = {action for action, _ in calls}
    if _OVERRIDDEN.search(text):
        needs.update(["chartPath or .Chart"] if is_template else [])
        uses.update(filter(_OVERRIDDEN.search, text.split("\n")))
    if "ref+" in edited and _REFERENCE.search(edited):
        needs.add("secret references")
        uses.update(filter(_REFERENCE.search, edited.split("\n")))
        edited = _REFERENCE.sub(PLACEHOLDER_PREFIX, edited)
    if _ENCRYPTED.search(edited):
        needs.add(ENCRYPTED)
        edited = _ENCRYPTED.sub(SECRET, edited)
    edited = _EVENTS.sub(lambda events: _PLAN_EVENT.sub(r"\g<0>-skipped", events[0]), edited)
    if is_state:
        edited = _ENVIRONMENTS.sub(_read_secrets_as_values, edited.replace("\r\n", "\n"))
    references = tuple(_REFERENCED_FILE.findall(text))
    variables = frozenset(call["name"] or "" for _, call in calls if call["function"] == "env")
    return EditedFile(edited, frozenset(needs), references, frozenset(uses), variables)


def _find_calls(text: str, depth: int = 0) -> Iterator[tuple[str, re.Match[str]]]:
    """Yield each call of one of the `_FUNCTIONS`, with its action.

    helmfile evaluates some fields twice, so a literal can be a template too.
    """
    for action in _ACTION.findall(text):
        for call in _CALL.finditer(action):
            if call["text"] and depth < _MAX_NESTING:
                yield from _find_calls(call["text"], depth + 1)
            elif call["function"] and not _INCLUDED_FILE.match(action, call.start()):
                yield action, call


def _edit_action(action: str, needs: set[str]) -> str:
    def edit_call(call: re.Match[str]) -> str:
        function, quote, name = call["function"], call["quote"], call["name"] or ""
        match function:
            case "env" | "expandenv" if not _ONLY_PRINTS.fullmatch(action):
                needs.add("env")
                return call[0]  # the variable is unset, so a default applies
            case "env" | "requiredEnv":
                needs.add(function)
                text = f"{PLACEHOLDER_PREFIX}{name.lower().replace('_', '-')}"
                return f"{quote}{text}{quote}" if name else f'printf "{PLACEHOLDER_PREFIX}%v"'
            case "now":
                return '(toDate "2006" "2000")'
            case "uuidv4":
                return f'"{PLACEHOLDER_PREFIX}random"'
            case "exec" | "envExec":
                needs.add(EXEC)
                return _print_instead(call, "exec")
            case "randAlphaNum" | "randAlpha" | "randNumeric" | "randAscii":
                return _print_instead(call, "random")
            case _:
                return call[0]

    return _CALL.sub(edit_call, action)


def _print_instead(call: re.Match[str], name: str) -> str:
    # This format takes any arguments, and prints none of them.
    return f'printf "{PLACEHOLDER_PREFIX}{name}%.0[1]T"' + call[0].removeprefix(call["function"])


def _read_secrets_as_values(environments: re.Match[str]) -> str:
    """Append the `secrets` of each environment to its `values`, which need no plug-in."""
    return _LISTS.sub(_join_lists, _FLOW_LIST.sub(_to_block_list, environments[0]))


def _to_block_list(flow_list: re.Match[str]) -> str:
    indent, key, items = flow_list.groups()
    lines = (f"\n{indent}- {item.strip()}" for item in items.split(",") if item.strip())
    return f"{indent}{key}:{''.join(lines)}"


def _join_lists(lists: re.Match[str]) -> str:
    indent, first_key, first, between, second_key, second = lists.groups("")
    items = {second_key: second, first_key: first}
    values, secrets = items.get("values", ""), items.get("secrets", "")
    if item := _ITEM.search(values):
        secrets = _ITEM.sub(item[0], secrets)
    return f"{indent}values:{values}{secrets}{between}"
