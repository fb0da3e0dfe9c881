"""Find the paths that a module's code refers to. Comments and scripts don't refer to any."""

import posixpath
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from tree_sitter import Node

from foretell.terraform.graph.expressions import UNKNOWN, Evaluator, convert_to_text, is_known
from foretell.terraform.graph.states import TREE
from foretell.terraform.graph.syntax import (
    HclBlock,
    convert_to_native,
    get_text,
    list_attributes,
    list_children,
    parse_file,
)
from foretell.terraform.graph.units import DECLARED_PATH, get_parent_directory, render_heredoc
from foretell.text.nested import find_strings

_LEAVES_DIRECTORY: Final = r"\.\.|\bpath\.|file\w*+\s*+\("
_FILE_FUNCTION: Final = re.compile(r"(?:file\w*+|templatefile)\s*+\(")
_WORD: Final = re.compile(rf"(?>{TREE})?+[\w.@+/*\0-]*+")
_VARIABLE_PART: Final = re.compile(r"\$\{[^{}]*+\}|\{[^{}]*+\}|\[[^\[\]]*+\]|\*++/?|\?|%[sdv]")
_DESCRIPTIONS: Final = ("description", "error_message")


@dataclass(slots=True)
class ModulePaths:
    """The paths that the module in `directory` names, if it's part of the root module `root`.

    They start at the top of the repository, and may have unknown parts. `named` is what any text
    may mean. `read` is what functions such as `file` get, and `is_computed` says that one of those
    depends on a value that only Terraform knows.
    """

    directory: str
    root: str
    named: set[str] = field(default_factory=set)
    read: set[str] = field(default_factory=set)
    is_computed: bool = False
    _may_name_path: re.Pattern[str] = re.compile(_LEAVES_DIRECTORY)

    def search_code(self, files: Mapping[str, str], *, in_subdirectories: bool) -> None:
        """Add the paths in configuration and variables files, given by name.

        Paths that stay in the module's directory may be left out, unless `in_subdirectories` is
        set.
        """
        pattern, bodies = _LEAVES_DIRECTORY + ("|/" if in_subdirectories else ""), []
        for name, text in files.items():
            if "local" in text or re.search(pattern, text):
                body = parse_file(convert_to_native(name, text, has_variables=".tfvars" in name))
                bodies += [body] if body else []
                for path in DECLARED_PATH.findall(text):
                    self._add_text(path)
                if body is None:
                    self.search_text(text)
        scope = self._make_scope(bodies)
        # A local such as `../..` is only the start of a path. It counts where it's used.
        nodes = (x for x in scope.local_expressions.values() if re.search(pattern, get_text(x)))
        starts = [node for node in nodes if _is_text(scope.evaluate(node))]
        self._may_name_path = re.compile(pattern + (r"|\blocal\." if starts else ""))
        for name, node in list_attributes(bodies):
            if node not in starts and name not in _DESCRIPTIONS:
                self._visit(scope, node)

    def search_text(self, text: str) -> None:
        """Add the words of any text that lead to another directory, such as `../data/a.json`."""
        lines = (line for line in text.splitlines() if "../" in line or TREE in line)
        for line in lines:
            for word in _WORD.findall(_VARIABLE_PART.sub(UNKNOWN, line)):
                if word.strip("./") and ("../" in word or TREE in word):
                    self.named.update(self._resolve(word))

    def _make_scope(self, bodies: Iterable[HclBlock]) -> Evaluator:
        blocks = (block for body in bodies for block in body.blocks if block.type == "locals")
        definitions = list(list_attributes(blocks))
        counts = Counter(name for name, _ in definitions)  # an override file can repeat one
        module, root = (f"{TREE}/{path}".rstrip("/") for path in (self.directory, self.root))
        return Evaluator(
            {"path": {"module": module, "root": root, "cwd": root}},
            root,
            {name: node for name, node in definitions if counts[name] == 1},
            functions={"dirname": get_parent_directory},
        )

    def _visit(self, scope: Evaluator, node: Node) -> None:
        """Add the value of an expression. If that's unknown, add the values that it's made of."""
        text, children = get_text(node), list_children(node)
        if not self._may_name_path.search(text):
            return
        if node.type == "function_call" and _FILE_FUNCTION.match(text) and children[1:]:
            self._visit_file_function(scope, text, list_children(children[1]))
        elif node.type == "template_literal":
            self.search_text(text)
        elif node.type in ("quoted_template", "heredoc_template"):
            self._add_text(_render(scope, node))
            self._visit_unknown_parts(scope, children)
        elif node.type == "expression" and is_known(value := scope.evaluate(node)):
            for item in find_strings(value):
                self._add_text(item)
        else:
            for child in children:
                self._visit(scope, child)

    def _visit_unknown_parts(self, scope: Evaluator, parts: Iterable[Node]) -> None:
        for part in parts:
            if part.type != "template_literal" and not is_known(scope.evaluate(part)):
                self._visit(scope, part)

    def _visit_file_function(self, scope: Evaluator, call: str, arguments: list[Node]) -> None:
        count = 2 if call.startswith("fileset") else 1
        path = "/".join(convert_to_text(scope.evaluate(node)) for node in arguments[:count])
        self.is_computed |= not is_known(path) or call.startswith("templatefile")
        if path.startswith(UNKNOWN) and path.strip(UNKNOWN) and ".." not in path:
            path = f"./{path}"
        paths = set(self._resolve(_VARIABLE_PART.sub(UNKNOWN, path)))
        self.named |= paths
        self.read |= paths
        self._visit_unknown_parts(scope, arguments[:count])
        for node in arguments[count:]:
            self._visit(scope, node)

    def _add_text(self, text: str) -> None:
        if "\n" not in text and ("/" in text or text == ".."):
            self.named.update(self._resolve(_VARIABLE_PART.sub(UNKNOWN, text)))
        self.search_text(text)

    def _resolve(self, path: str) -> Iterator[str]:
        """Yield what a path may mean: it's relative to the module, or to Terraform's directory."""
        if path.startswith(TREE):
            yield path.removeprefix(TREE).lstrip("/")
            return
        if path.startswith((UNKNOWN, "/")):  # its start counts where that is written
            _, dots, end = path.partition("/..")
            path = f"..{end}" if dots else ""
        if path:
            yield from (
                posixpath.join(directory, path) for directory in (self.directory, self.root)
            )


def _render(scope: Evaluator, template: Node) -> str:
    if template.type == "heredoc_template":
        return "".join(render_heredoc(scope, template))
    return convert_to_text(scope.evaluate(template))


def _is_text(value: object) -> bool:
    return isinstance(value, str) and is_known(value)
