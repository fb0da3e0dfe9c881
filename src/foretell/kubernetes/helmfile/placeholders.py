"""Edit a repository's files so that helmfile needs no program, variable or secret backend.

Safety doesn't depend on these edits: if one is missed, the confined helmfile fails.
Source: helmfile's docs, "Templating", "Hooks" and "Secrets".
"""

import re
from dataclasses import dataclass

PLACEHOLDER = "placeholder-"
"""Starts each text that stands for a value which a plan can't know."""
SECRET = f"{PLACEHOLDER}secret"
EXEC, ENCRYPTED = "exec", "encrypted values"

_STATE_KEY = re.compile(r"(?m)^(?:releases|templates|environments|hooks):")
_ACTION = re.compile(r"\{\{(?:[^{}]|\{(?!\{)|\}(?!\}))*+")
_FUNCTIONS = (
    r"requiredEnv|env|expandenv|exec|envExec|rand(?:AlphaNum|Alpha|Numeric|Ascii)|uuidv4|now"
)
_CALL = re.compile(
    rf'(?P<text>"(?:[^"\\\n]|\\.){{0,999}}+"|`[^`]*+`|/\*[^*]{{0,999}}+)'
    rf"|(?<![\w.$])(?P<function>{_FUNCTIONS})\b"
    r'(?:[ \t]++(?P<quote>\\?"|`)(?P<name>\w++)(?P=quote))?'
)
_ONLY_PRINTS = re.compile(r"\{\{-?\s*+env\s++\S++\s*+(?:\|\s*+(?:s?quote|b64enc)\s*+)*+-?")
_REFERENCE = re.compile(r"(?:secret)?ref\+(?=[\w%]{1,40}://)")
_REFERENCED_FILE = re.compile(r"ref\+(?:file|sops|tfstate)://([^\s#?+\"']++)")
_ENCRYPTED = re.compile(r"ENC\[AES256_GCM,[^\[\]\s]*+\]")
_EVENTS = re.compile(r"events\"?:(?:[\s\[\],\"'-]++|(?:pre|post)\w++(?!:)|cleanup)++")
_PLAN_EVENT = re.compile(r"prepare|cleanup")
_ENVIRONMENTS = re.compile(r"(?m)^environments:.*+(?:\n(?![\w-]).*+)*+")
_FLOW_LIST = re.compile(r"(?m)^( ++)(values|secrets): *+\[((?:[^\[\]{}\n]|\{\{|\}\})*+)\] *+$")
_LIST = r"(values|secrets): *+$((?:\n(?:\1[ -].*+| *+(?:#.*+)?$))*+)"
_LISTS = re.compile(rf"(?m)^( ++){_LIST}(?:((?:\n\1\w++: \w.*+)*+)\n\1{_LIST})?")
"""Matches the `values` and `secrets` of an environment, and the fields between them."""
_ITEM = re.compile(r"\n *+- ")


@dataclass(frozen=True, slots=True)
class EditedFile:
    """A file's new text. `needs` names what it uses, such as `requiredEnv`.

    `references` are the paths of the files that a secret backend would read. `uses` are the
    template actions and the lines that get a value which a plan can't know.
    """

    text: str
    needs: frozenset[str]
    references: tuple[str, ...]
    uses: frozenset[str]


def edit_file(path: str, text: str) -> EditedFile:
    """Replace what helmfile can't evaluate in a plan with placeholders, and turn off hooks."""
    needs, uses = set[str](), set[str]()

    def edit_action(action: re.Match[str]) -> str:
        own_needs = set[str]()
        edited = _edit_action(action[0], own_needs)
        needs.update(own_needs)
        uses.update([action[0]] if own_needs else [])
        return edited

    is_state = bool(_STATE_KEY.search(text))
    edited = _ACTION.sub(edit_action, text)
    # In other files, such text is usually a template for another program.
    if not (is_state or path.endswith((".gotmpl", ".tpl"))):
        edited = text
        uses.clear()
    if "ref+" in edited and _REFERENCE.search(edited):
        needs.add("secret references")
        uses.update(filter(_REFERENCE.search, edited.split("\n")))
        edited = _REFERENCE.sub(PLACEHOLDER, edited)
    if _ENCRYPTED.search(edited):
        needs.add(ENCRYPTED)
        edited = _ENCRYPTED.sub(SECRET, edited)
    edited = _EVENTS.sub(lambda events: _PLAN_EVENT.sub(r"\g<0>-skipped", events[0]), edited)
    if is_state:
        edited = _ENVIRONMENTS.sub(_read_secrets_as_values, edited.replace("\r\n", "\n"))
    references = tuple(_REFERENCED_FILE.findall(text))
    return EditedFile(edited, frozenset(needs), references, frozenset(uses))


def _edit_action(action: str, needs: set[str]) -> str:
    def edit_call(call: re.Match[str]) -> str:
        function, quote, name = call["function"], call["quote"], call["name"] or ""
        match function:
            case None:
                return call[0]
            case "env" | "expandenv" if not _ONLY_PRINTS.fullmatch(action):
                needs.add("env")
                return call[0]  # the variable is unset, so a default applies
            case "env" | "requiredEnv":
                needs.add(function)
                text = f"{PLACEHOLDER}{name.lower().replace('_', '-')}"
                return f"{quote}{text}{quote}" if name else f'printf "{PLACEHOLDER}%v"'
            case "now":
                return '(toDate "2006" "2000")'
            case "uuidv4":
                return f'"{PLACEHOLDER}random"'
            case "exec" | "envExec":
                needs.add(EXEC)
                return _print_instead(call, "exec")
            case _:
                return _print_instead(call, "random")

    return _CALL.sub(edit_call, action)


def _print_instead(call: re.Match[str], name: str) -> str:
    # This format takes any arguments, and prints none of them.
    return f'printf "{PLACEHOLDER}{name}%.0[1]T"' + call[0].removeprefix(call["function"])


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
