"""Edit a repository's files so that helmfile needs no tool, variable or secret backend.

    {{ requiredEnv "TAG" }}     becomes  {{ "placeholder-tag" }}
    ref+vault://db#/password    becomes  placeholder-vault://db#/password
    events: [prepare]           becomes  events: [prepare-skipped]

The files are Go templates, which aren't valid YAML yet, so the edits work on text. An *action* is
one `{{ ... }}`. Safety doesn't depend on the edits: if one is missed, the confined helmfile fails.

The template functions are Sprig's, and those of `createFuncMap` in pkg/tmpl (helmfile 1.5.2).
"""

import re
from collections.abc import Collection, Iterator
from functools import partial
from typing import NamedTuple

from foretell.frozen import Frozen
from foretell.kubernetes.sources.specs import PLACEHOLDER_PREFIX
from foretell.text.go_template import TOKEN, compile_action

SECRET = f"{PLACEHOLDER_PREFIX}secret"
EXEC = "exec"
ENCRYPTED = "encrypted values"
SECRET_REFERENCES = "secret references"
ENV = "env"
REQUIRED_ENV = "requiredEnv"

_HELMFILE_KEY = re.compile(r"\n(?:releases|templates|environments|hooks):")
"""A search for a line break is much faster than one for the start of a line."""

_COMMAND_FUNCTIONS = ("exec", "envExec")
_READERS = ("requiredEnv", "env", "expandenv", *_COMMAND_FUNCTIONS)
"""The functions that read a variable or run a command."""
_RANDOM_TEXT_FUNCTIONS = ("randAlphaNum", "randAlpha", "randNumeric", "randAscii")
_FIXED_RESULTS = {"uuidv4": f'"{PLACEHOLDER_PREFIX}random"', "now": '(toDate "2006" "2000")'}
_UNEDITED_FUNCTIONS = (
    "tpl", "fetchSecretValue", "expandSecretRefs", "getHostByName", "randInt", "randBytes",
    "shuffle", "ago",
)  # fmt: skip
_FUNCTIONS = (*_READERS, *_RANDOM_TEXT_FUNCTIONS, *_FIXED_RESULTS, *_UNEDITED_FUNCTIONS)
"""The functions whose result can differ in a deployment. `tpl` can call the others."""

_ACTION = compile_action()
_FUNCTION_NAME = re.compile(rf"(?:{'|'.join(_FUNCTIONS)})\b")
"""Rules out most actions, which is much faster than splitting them into tokens."""
_CALL = re.compile(
    rf"""
      (?P<function> {"|".join(_FUNCTIONS)} ) \b
      (?: [ \t]++ (?P<quote>\\?"|`) (?P<name>\w++) (?P=quote) )?  # "TAG"
    | (?P<text> {TOKEN.pattern} )  # any other token, so that .env and "env" aren't calls
    """,
    re.VERBOSE,
)
_INCLUDED_FILE = re.compile(r'tpl\s++\(\s*+readFile\s++"[^"\\]++"\s*+\)')
"""Matches a `tpl` that hides nothing, because the named file is searched too."""
_MAX_NESTING = 3
_ONLY_PRINTS = re.compile(r"\{\{-?\s*+env\s++\S++\s*+(?>\|\s*+(?:s?quote|b64enc)\s*+)*+-?")
"""Matches an action such as `{{ env "TAG" | quote }}`, which has no default and no condition."""
_OVERRIDDEN = re.compile(r"""\bchartPath["']?\s*+:|(?<![\w)])\.Chart\b(?!\.)""")
"""A plan's option `--chart` overwrites a release's `chartPath`, and sets `.Chart` in templates."""

# Secrets and hooks
_REFERENCE = re.compile(r"(?:secret)?ref\+(?=[\w%]{1,40}://)")
_REFERENCED_FILE = re.compile(r"ref\+(?:file|sops|tfstate)://([^\s#?+\"']++)")
_ENCRYPTED = re.compile(r"ENC\[AES256_GCM,[^\[\]\s]*+\]")
_EVENTS = re.compile(
    r"""
    events"?:
    (?> [\s\[\],"'-]++         # the punctuation of a flow list or a block list
      | (?:pre|post)\w++(?!:)  # an event such as `presync`, but not the next key
      | cleanup
    )++
    """,
    re.VERBOSE,
)
_PLAN_EVENT = re.compile(r"prepare|cleanup")
"""The events that even `helmfile build` triggers."""

# An environment's `secrets`
_ENVIRONMENTS = re.compile(r"(?m)^environments:.*+(?>\n(?![\w-]).*+)*+")
"""Matches the top-level key `environments` and its lines, up to the next top-level key."""
_FLOW_LIST = re.compile(r"(?m)^( ++)(values|secrets): *+\[((?>[^\[\]{}\n]|\{\{|\}\})*+)\] *+$")
"""Matches a line such as `secrets: [a.yaml, b.yaml]`."""
_LIST = r"(values|secrets): *+$((?>\n(?:\1[ -].*+| *+(?:#.*+)?$))*+)"
"""Captures a key and the lines of its block list. Group 1 must be the key's indentation."""
_LISTS = re.compile(rf"(?m)^( ++){_LIST}(?:((?>\n\1\w++: \w.*+)*+)\n\1{_LIST})?")
"""Matches the `values` and `secrets` of an environment, in either order. One may be absent.

    secrets:           # groups 1 and 2: the indentation and the first key
      - a.yaml         # group 3: its items
    kubeContext: prod  # group 4: the fields between the lists
    values:            # group 5: the second key
      - b.yaml         # group 6: its items
"""
_ITEM = re.compile(r"\n *+- ")


class HiddenUse(NamedTuple):
    """An action or a line that gets a value from outside the files, such as a variable."""

    code: str
    variable: str | None = None


class EditedFile(Frozen):
    """The parts of a file that a plan can't evaluate.

    Attributes:
        features: Names for the report, such as `requiredEnv`.
        secret_files: The paths in references such as `ref+sops://secrets.yaml`.
        hidden_uses: Comparing them between two revisions shows whether a pull request adds one.
        variables: The literal names in calls of `env`: `TAG` for `env "TAG"`.
    """

    features: frozenset[str] = frozenset()
    secret_files: tuple[str, ...] = ()
    hidden_uses: frozenset[HiddenUse] = frozenset()
    variables: frozenset[str] = frozenset()


def edit_file(path: str, text: str, stated: Collection[str] | None = None) -> str:
    """Replace what helmfile can't evaluate in a plan with placeholders, and turn off hooks.

    Args:
        stated: The names of the variables that helmfile gets, or None if they aren't stated.
    """
    # The actions in other files are usually for another tool, such as Helm, so they must stay.
    if _is_template(path, text):
        text = _ACTION.sub(partial(_edit_action, stated=stated), text)
    if "ref+" in text:
        text = _REFERENCE.sub(PLACEHOLDER_PREFIX, text)
    text = _ENCRYPTED.sub(SECRET, text)
    text = _EVENTS.sub(lambda events: _PLAN_EVENT.sub(r"\g<0>-skipped", events[0]), text)
    return _move_secrets_to_values(text.replace("\r\n", "\n")) if _is_helmfile(text) else text


def has_secret_reference(text: str) -> bool:
    """Return whether a text has a reference that helmfile resolves, such as `ref+vault://db`."""
    return bool(_REFERENCE.search(text))


def describe_edits(path: str, text: str, stated: Collection[str] = ()) -> EditedFile:
    """Return what a plan can't evaluate in a file that helmfile has opened."""
    is_template = _is_template(path, text)
    calls = list(_find_calls(text))
    features = set(_list_features(text, stated))
    # helmfile can evaluate any file with `tpl`, so the `_READERS` of other files count too.
    hidden_uses = {
        HiddenUse(action, _read_variable(call))
        for action, call in calls
        if is_template or call["function"] in _READERS
    }

    if _OVERRIDDEN.search(text):
        hidden_uses.update(map(HiddenUse, filter(_OVERRIDDEN.search, text.split("\n"))))
        if is_template:
            features.add("chartPath or .Chart")
    if _REFERENCE.search(text):
        features.add(SECRET_REFERENCES)
        hidden_uses.update(map(HiddenUse, filter(_REFERENCE.search, text.split("\n"))))
    if _ENCRYPTED.search(text):
        features.add(ENCRYPTED)

    env_names = (call["name"] for _, call in calls if call["function"] == "env")
    return EditedFile(
        features=frozenset(features),
        secret_files=tuple(_REFERENCED_FILE.findall(text)),
        hidden_uses=frozenset(hidden_uses),
        variables=frozenset(filter(None, env_names)),
    )


def _is_template(path: str, text: str) -> bool:
    return path.endswith((".gotmpl", ".tpl")) or _is_helmfile(text)


def _is_helmfile(text: str) -> bool:
    return bool(_HELMFILE_KEY.search(f"\n{text}"))


def _find_calls(text: str, depth: int = 0) -> Iterator[tuple[str, re.Match[str]]]:
    """Yield each call of one of the `_FUNCTIONS`, with its action.

    helmfile evaluates some fields twice, so a literal can be a template too.
    """
    for action in _ACTION.findall(text):
        for call in _CALL.finditer(action):
            if call["text"] and "{{" in call["text"] and depth < _MAX_NESTING:
                yield from _find_calls(call["text"], depth + 1)
            elif call["function"] and not _INCLUDED_FILE.match(action, call.start()):
                yield action, call


def _read_variable(call: re.Match[str]) -> str | None:
    """Return `TAG` for `env "TAG"` or `requiredEnv "TAG"`, and None for any other call."""
    return call["name"] if call["function"] in (ENV, REQUIRED_ENV) else None


def _list_features(text: str, stated: Collection[str]) -> Iterator[str]:
    """Yield the report's name for each call that reads a variable or runs a command."""
    for action in _ACTION.findall(text):
        for call in _CALL.finditer(action):
            function = call["function"]
            if function in _COMMAND_FUNCTIONS:
                yield EXEC
            elif function in (ENV, REQUIRED_ENV) and call["name"] not in stated:
                yield function
            elif function == "expandenv" and not _ONLY_PRINTS.fullmatch(action):
                yield ENV


def _edit_action(action: re.Match[str], stated: Collection[str] | None) -> str:
    text = action[0]
    if not _FUNCTION_NAME.search(text):
        return text
    return _CALL.sub(lambda call: _edit_call(call, text, stated), text)


def _edit_call(call: re.Match[str], action: str, stated: Collection[str] | None) -> str:
    function = call["function"]
    if function in _FIXED_RESULTS:
        return _FIXED_RESULTS[function]
    if function in _COMMAND_FUNCTIONS:
        return _print_instead(call, "exec")
    if function in _RANDOM_TEXT_FUNCTIONS:
        return _print_instead(call, "random")

    if stated is None:
        # In any other call of `env`, the variable stays unset, so that its default applies.
        is_replaced = function == REQUIRED_ENV or (
            function == ENV and _ONLY_PRINTS.fullmatch(action)
        )
    else:  # a computed name may be a stated one
        is_replaced = function == REQUIRED_ENV and call["name"] and call["name"] not in stated
    if is_replaced:
        if not call["name"]:  # it's computed, as in `requiredEnv $name`
            return f'printf "{PLACEHOLDER_PREFIX}%v"'
        name = call["name"].lower().replace("_", "-")
        return call["quote"] + PLACEHOLDER_PREFIX + name + call["quote"]
    return call[0]


def _print_instead(call: re.Match[str], name: str) -> str:
    # This format takes any arguments, and prints none of them.
    return f'printf "{PLACEHOLDER_PREFIX}{name}%.0[1]T"' + call[0].removeprefix(call["function"])


def _move_secrets_to_values(helmfile: str) -> str:
    r"""Append the `secrets` of each environment to its `values`, which need no decryption plug-in.

    >>> print(_move_secrets_to_values("environments:\n  prod:\n    secrets: [a]\n    values: [b]"))
    environments:
      prod:
        values:
        - b
        - a
    """

    def edit_section(section: re.Match[str]) -> str:
        with_block_lists = _FLOW_LIST.sub(_to_block_list, section[0])
        return _LISTS.sub(_join_lists, with_block_lists)

    return _ENVIRONMENTS.sub(edit_section, helmfile)


def _to_block_list(flow_list: re.Match[str]) -> str:
    indent, key, items = flow_list.groups()
    lines = (f"\n{indent}- {item.strip()}" for item in items.split(",") if item.strip())
    return f"{indent}{key}:{''.join(lines)}"


def _join_lists(lists: re.Match[str]) -> str:
    indent, first_key, first_items, between, second_key, second_items = lists.groups("")
    items = {second_key: second_items, first_key: first_items}  # of a repeated key, keep the first
    values = items.get("values", "")
    secrets = items.get("secrets", "")
    if item := _ITEM.search(values):
        secrets = _ITEM.sub(item[0], secrets)  # the two lists may be indented differently
    return f"{indent}values:{values}{secrets}{between}"
