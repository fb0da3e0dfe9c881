"""Parse a YAML file, and find the line of any value in it for error messages."""

from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

import yaml

from foretell.errors import Problem
from foretell.inventory.validation import format_path
from foretell.text.yaml import YamlLimits, load_documents

KeyPath = tuple[str | int, ...]
"""The keys and indexes that lead from the top of a file to a value."""

LIMITS = YamlLimits(
    characters=16 * 1024 * 1024, documents=1, depth=60, alias_nodes=100_000, keeps_floats=True
)
"""An inventory of 10,000 resources has about 4 MB."""


@dataclass(frozen=True)
class SourceFile:
    r"""A file's text and its parsed value.

    The YAML is parsed as Helm and Kubernetes parse it, so a number such as `1e3` means the same
    here as in a chart's values file. `2.0` stays a float, as a chart would get `2` as an integer.

    >>> source = parse_source_file("a.yaml", "resources:\n- kind: 1\n", default={})
    >>> problem = source.make_problem(("resources", 0, "kind"), "expected a string")
    >>> problem.where, problem.field
    ('a.yaml:2', 'resources[0].kind')
    """

    name: str
    value: Any
    text: str = field(repr=False)

    def make_problem(self, path: KeyPath, message: str) -> Problem:
        """Return a Problem that points to the file, line and field of the value at `path`."""
        return Problem(f"{self.name}:{self.find_line(path)}", format_path(path), message)

    def find_line(self, path: KeyPath) -> int:
        """Return the 1-based line of the value at `path`, or of its parent if it's missing."""
        node = self._root
        line = 1
        for step in path:
            if node is None:
                break
            line = node.start_mark.line + 1
            node, line = _find_child(node, step, line)

        # A map or a list may start below its key. The key's line is reported for those.
        return node.start_mark.line + 1 if isinstance(node, yaml.ScalarNode) else line

    @cached_property
    def _root(self) -> yaml.Node | None:
        """Parse the file again, with line numbers. This runs only when a line is looked up."""
        try:
            nodes = [*yaml.compose_all(self.text, Loader=yaml.CSafeLoader)]
        except yaml.YAMLError:
            return None  # valid JSON, but invalid YAML: problems point to line 1
        return next((node for node in nodes if isinstance(node, yaml.CollectionNode)), None)


def parse_source_file(name: str, text: str, *, default: Any) -> SourceFile:
    """Parse a file; `default` is the value of an empty file.

    Raises InvalidRequest with file and line for invalid YAML.
    """
    documents = load_documents(text, source=name, limits=LIMITS)
    return SourceFile(name, documents[0].value if documents else default, text)


def _find_child(node: yaml.Node, step: str | int, line: int) -> tuple[yaml.Node | None, int]:
    """Return the node at `step` and the line of its key, or (None, `line`) if it is missing."""
    if isinstance(node, yaml.MappingNode):
        for key, value in reversed(node.value):  # if a key is repeated, the last value wins
            if key.value == step:
                return value, key.start_mark.line + 1
    elif isinstance(node, yaml.SequenceNode) and isinstance(step, int) and step < len(node.value):
        child = node.value[step]
        return child, child.start_mark.line + 1
    return None, line
