"""Find the inputs of a Terragrunt unit that may be secret, so that its plan can mask them.

Terragrunt passes a decrypted value to Terraform without a `sensitive` mark. Foretell doesn't
decrypt anything, so it follows names through the code:

    locals { vault = yamldecode(sops_decrypt_file("a.yaml")) }     `vault` mentions a secret source
    inputs = { pin = local.vault.pin, size = 2 }                   `pin` mentions `vault`

Only words are compared, across all of the unit's files. So an input may wrongly count as secret.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from tree_sitter import Node

from foretell.terraform.graph.syntax import HclBlock, collect_locals, get_text, list_children

_SECRET_SOURCES: Final = ("sops_decrypt_file", "--terragrunt-quiet")
"""The second is the option that keeps the output of `run_cmd` out of Terragrunt's log."""
_INPUTS_ATTRIBUTE: Final = "inputs"
_ALL_LOCALS: Final = "locals"
"""The name under which other files read all locals of a file, as in `merge(local.env.locals)`."""


@dataclass(frozen=True, slots=True)
class InputSecrecy:
    """Whether any input may be secret, and the names of the inputs that certainly aren't."""

    has_secrets: bool
    public: set[str]


def classify_inputs(*, merged: Iterable[HclBlock], loaded: Iterable[HclBlock]) -> InputSecrecy:
    r"""Classify the `inputs` of the `merged` files, in which later files override earlier ones.

    `loaded` has all files of the unit, also those that only `read_terragrunt_config` reads.

    >>> from foretell.terraform.graph.syntax import parse_file
    >>> def classify(inputs):
    ...     file = parse_file('locals { vault = sops_decrypt_file("a") }' + f"\ninputs = {inputs}")
    ...     return classify_inputs(merged=[file], loaded=[file])
    >>> classify("{ pin = local.vault, size = 2 }")
    InputSecrecy(has_secrets=True, public={'size'})
    >>> classify("merge({ size = 2 }, local.vault)")  # the secret map may override `size`
    InputSecrecy(has_secrets=True, public=set())
    """
    secret_names = _find_secret_names(loaded)

    public: set[str] = set()
    secret: set[str] = set()
    for file in merged:
        for key, node in _split_inputs(file.attributes.get(_INPUTS_ATTRIBUTE)):
            is_secret = _mentions_any(get_text(node), secret_names)
            if key is None:
                if is_secret:  # a whole map, which may override any earlier input
                    public.clear()
            elif is_secret:
                secret.add(key)
            else:
                public.add(key)
    return InputSecrecy(has_secrets=_INPUTS_ATTRIBUTE in secret_names, public=public - secret)


def _find_secret_names(files: Iterable[HclBlock]) -> set[str]:
    """Return the _SECRET_SOURCES, and each name that is defined with one, even indirectly."""
    definitions = [definition for file in files for definition in _list_definitions(file)]
    names = set(_SECRET_SOURCES)
    while True:
        derived = {name for name, code in definitions if _mentions_any(code, names)}
        if derived <= names:
            return names
        names |= derived


def _list_definitions(file: HclBlock) -> Iterator[tuple[str, str]]:
    """Yield each name that a file defines, with the code that its value depends on."""
    for name, node in file.attributes.items():
        yield name, get_text(node)
    for name, node in collect_locals(file).items():
        yield name, get_text(node)
        yield _ALL_LOCALS, name


def _mentions_any(code: str, names: set[str]) -> bool:
    return not names.isdisjoint(re.findall(r"[\w-]+", code))


def _split_inputs(node: Node | None) -> Iterator[tuple[str | None, Node]]:
    """Split an expression into its outermost object elements and the tokens between them.

    `merge(local.a, { b = 1 })` yields the tokens `merge`, `local` and `a` without a key, and then
    `1` with the key `b`.
    """
    if node is None:
        return

    children = list_children(node)
    if node.type == "object_elem":
        key, value = children
        yield get_text(key).strip('"'), value
    elif not children:
        yield None, node
    else:
        for child in children:
            yield from _split_inputs(child)
