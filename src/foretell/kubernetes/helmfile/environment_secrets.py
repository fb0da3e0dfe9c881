"""Make helmfile read an environment's `secrets` as `values`, which need no decryption plug-in.

The helmfile may be a template, and not yet valid YAML. So this edits its text.
"""

import re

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


def move_secrets_to_values(helmfile: str) -> str:
    r"""Append the `secrets` of each environment to its `values`.

    >>> print(move_secrets_to_values("environments:\n  prod:\n    secrets: [a]\n    values: [b]"))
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
