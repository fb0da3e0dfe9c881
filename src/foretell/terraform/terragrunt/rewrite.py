"""Edit a Terragrunt file of the private copy, so that a run uses only real outputs.

If a dependency has no outputs yet, Terragrunt can use its `mock_outputs` instead, and the plan then
shows values that will never be applied. The invariant: no `dependency` block of the copy allows
mocks for any command. For example:

    dependency "vpc" {
      mock_outputs_allowed_terraform_commands = ["none"]     added or replaced
      skip_outputs = true                                    only if no file reads an output
      config_path  = "../vpc"
    }

Added lines shift the line numbers in Terragrunt's errors (ADR 36).
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from foretell.errors import AgentRejected
from foretell.terraform.graph.syntax import HclBlock, parse_file
from foretell.terraform.graph.unit_dependencies import find_read_outputs

_MOCK_COMMANDS: Final = "mock_outputs_allowed_terraform_commands"
_NO_COMMAND: Final = '["none"]'
"""A command that doesn't exist, because an empty list would allow mocks for all commands."""


@dataclass(frozen=True, slots=True, order=True)
class _Edit:
    """Replaces the bytes from `start` to `end` with `text`."""

    start: int
    end: int
    text: str


def rewrite_config(path: str, text: str, all_texts: Sequence[str], unset: Sequence[str]) -> str:
    """Return the text of a file with mocks turned off.

    Args:
        path: The file's path, for the error message.
        all_texts: The files that may read the outputs of this file's dependencies.
        unset: Top-level attributes to set to `null`, if the file has them.

    Raises:
        AgentRejected: The file may have mocks, but can't be parsed.
    """
    body = parse_file(text)
    is_json = text.lstrip().startswith("{")  # the grammar accepts JSON, but finds no blocks in it
    if body is None or is_json:
        if "mock_outputs" in text:
            raise AgentRejected(f"{path} is not valid HCL: check it with `terragrunt hcl validate`")
        return text

    edits = []
    for name in unset:
        if name in body.attributes:
            edits += _set_attribute(body, name, "null")

    for block in body.blocks:
        if block.type == "dependency" and block.labels and block.attributes:
            edits += _set_attribute(block, _MOCK_COMMANDS, _NO_COMMAND)
            if find_read_outputs(all_texts, block.labels[0]) == frozenset():  # None means any
                edits += _set_attribute(block, "skip_outputs", "true")
    return _apply_edits(text, edits)


def _set_attribute(block: HclBlock, name: str, value: str) -> list[_Edit]:
    """Replace an attribute's value, or add the attribute before the block's first one."""
    if node := block.attributes.get(name):
        return [_Edit(node.start_byte, node.end_byte, value)]

    first = next(iter(block.attributes.values())).parent
    assert first, "a value is a part of its attribute"
    # A block on one line may only have one attribute, so the line breaks unfold it.
    return [
        _Edit(first.start_byte, first.start_byte, f"\n{name} = {value}\n"),
        _Edit(first.end_byte, first.end_byte, "\n"),
    ]


def _apply_edits(text: str, edits: Iterable[_Edit]) -> str:
    content = text.encode()
    # From the end, so that an edit doesn't move the offsets of the remaining ones.
    for edit in sorted(edits, reverse=True):
        content = content[: edit.start] + edit.text.encode() + content[edit.end :]
    return content.decode()
