"""List the pipelines that a shell script may run, in any branch, loop or function.

tree-sitter-bash identifies quotes, comments, heredocs and substitutions. Commands are then split at
its tokens, because its `command` nodes are unreliable in 0.25.1: after `a | b | c`, one can span
several lines, and the arguments after a redirect belong to the redirect.

A missed command could hide a change, so a script that doesn't parse is read line by line.
"""

import posixpath
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import chain

import tree_sitter_bash
from tree_sitter import Language, Node, Parser

from foretell.frozen import replace

_LANGUAGE = Language(tree_sitter_bash.language())
_MAX_DEPTH = 8
_MAX_OPERATORS = 1000  # the parser can take quadratic time
_MAX_HEREDOC_HEADERS = 500  # in characters: they can overflow a buffer of the parser
_HEREDOC_HEADER = re.compile(r"<<.*+")

_SUBSTITUTIONS = {"command_substitution", "process_substitution"}
_EXPANSIONS = {"expansion", "simple_expansion", "arithmetic_expansion"}
_TOKENS = {"string", "heredoc_body", *_SUBSTITUTIONS, *_EXPANSIONS}
_SEPARATORS = {";", ";;", "&", "&&", "||", "(", ")", "$(", "<(", "`", "{", "do", "then", "else"}
_REDIRECTS = {">", ">>", "&>", ">&", "<", "<<", "<<-", "<<<"}
_PRINTERS = {"echo", "printf", "log", "info", "warn", "error", "die", "grep", "git"}
_RUNNERS = {"sh", "bash", "zsh", "eval", "ssh", "su"}
"""After one of these words, quoted text is a script."""
_QUOTED_SCRIPT = re.compile(r"(?s)([\w-]++=)?(\s*+(?:#!|cd |(?:sudo )?helm ).*+)")
"""Matches text that any other command probably runs, or that is assigned to a variable."""


@dataclass
class Pipeline:
    """One command, or several that `|` connects.

    Attributes:
        commands: The unquoted words of each, with `*` for an expansion or a substitution.
        saves_output: Its output goes to a file, or to an enclosing command.
        inputs: The words that name the files which it gets through `<`, `cat` or a substitution.
    """

    commands: list[list[str]] = field(default_factory=lambda: [[]])
    saves_output: bool = False
    inputs: list[str] = field(default_factory=list)


def list_pipelines(script: str, depth: int = 0) -> list[Pipeline]:
    """Return the pipelines in order, without those that only print text.

    >>> [pipeline.commands for pipeline in list_pipelines("echo hi; ls 'a b' $(pwd) # c")]
    [[['pwd']], [['ls', 'a b', '*']]]
    """
    root = parse_script(script) if depth < _MAX_DEPTH else None
    lines = script.replace("\\\n", "").splitlines()
    if (root is None or root.has_error) and len(lines) > 1:
        return [pipeline for line in lines for pipeline in list_pipelines(line, depth)]
    if root is None:
        return [Pipeline([script.split()])]
    return _Reader(script, depth).read(root)


def parse_script(script: str) -> Node | None:
    """Return a script's syntax tree, or None if it exceeds the limits."""
    operator_count = sum(map(script.count, "|({[<`"))
    headers = _HEREDOC_HEADER.findall(script.replace("\\\n", ""))
    if operator_count > _MAX_OPERATORS or sum(map(len, headers)) > _MAX_HEREDOC_HEADERS:
        return None
    # With ASCII, a node's offsets are also indexes of `script`.
    return Parser(_LANGUAGE).parse(f"{script}\n".encode("ascii", "replace")).root_node


class _Reader:
    def __init__(self, script: str, depth: int) -> None:
        self._script = script
        self._depth = depth
        self._pipelines: list[Pipeline] = []
        self._inputs: list[str] = []  # of the current pipeline
        self._all_inputs: list[str] = []

    def read(self, parent: Node) -> list[Pipeline]:
        pipeline = Pipeline()
        previous = ""
        for kind, text in self._list_words(parent):
            if kind in _SEPARATORS and pipeline.commands[-1]:
                self._add(pipeline)
                pipeline = Pipeline()
            elif kind in ("|", "|&"):
                pipeline.commands.append([])
            elif previous == "<":
                self._inputs.append(text)
            elif previous in _REDIRECTS:
                pipeline.saves_output |= previous.endswith(">") and text != "/dev/null"
            elif kind == "word":
                pipeline.commands[-1].append(text)
            previous = kind
        self._add(pipeline)
        return self._pipelines

    def _add(self, pipeline: Pipeline) -> None:
        printers = _PRINTERS if pipeline.saves_output else {*_PRINTERS, "cat"}
        commands = [words for words in pipeline.commands if words and words[0] not in printers]
        inputs, self._inputs = self._inputs, []
        for words in pipeline.commands:
            if words[:1] in (["cat"], ["base64"]):
                inputs += words[1:]
        self._all_inputs += inputs
        if commands:
            self._pipelines.append(Pipeline(commands, pipeline.saves_output, inputs))

        runs_text = not _RUNNERS.isdisjoint(map(posixpath.basename, chain(*commands)))
        for word in chain(*(pipeline.commands if runs_text else commands)):  # as in `echo … | sh`
            if match := _QUOTED_SCRIPT.fullmatch(word):
                variable, script = match.groups()
                self._read_quoted(f"{script} *" if variable else script)  # as in `$COMMAND --wait`
            elif runs_text and " " in word:
                self._read_quoted(word)

    def _read_quoted(self, script: str) -> None:
        self._pipelines += list_pipelines(script, self._depth + 1)

    def _list_words(self, parent: Node) -> Iterator[tuple[str, str]]:
        """Yield the kind and text of each word and operator. Adjacent tokens form one word."""
        parts: list[str] = []
        position = parent.start_byte
        for token in _list_tokens(parent):
            text = self._script[token.start_byte : token.end_byte].lstrip()
            gap = self._script[position : token.end_byte - len(text)].replace("\\\n", "")
            position = token.end_byte

            is_operator = token.type in {*_SEPARATORS, *_REDIRECTS, "|", "|&"}
            if parts and (gap or is_operator):
                yield "word", "".join(parts)
                parts = []
            # No command starts with an option, so such a line continues one, as in folded YAML.
            if "\n" in gap and token.type != "heredoc_body" and not text.startswith("-"):
                yield ";", ";"

            if is_operator:
                yield token.type, text
            elif token.type not in ("comment", "heredoc_end", "file_descriptor"):
                parts.append(self._unquote(token))
        if parts:
            yield "word", "".join(parts)

    def _unquote(self, node: Node) -> str:
        """Return the text of a token, and read the commands that are substituted into it."""
        if node.type in _SUBSTITUTIONS and self._depth < _MAX_DEPTH:
            inner = _Reader(self._script, self._depth + 1)
            self._pipelines += (replace(other, saves_output=True) for other in inner.read(node))
            self._inputs += inner._all_inputs
        if node.type in _SUBSTITUTIONS or node.type in _EXPANSIONS:
            return "*"

        parts = []
        position = node.start_byte
        for child in node.named_children:
            if child.type in _TOKENS:
                parts += [self._script[position : child.start_byte], self._unquote(child)]
                position = child.end_byte
        text = "".join([*parts, self._script[position : node.end_byte]]).strip()
        if node.type not in ("string", "raw_string"):
            return text
        return text[1:].removesuffix(text[:1]).replace('\\"', '"')


def _list_tokens(parent: Node) -> Iterator[Node]:
    pending = parent.children[::-1]
    while pending:
        node = pending.pop()
        if node.child_count and node.type not in _TOKENS:
            pending += reversed(node.children)
        elif not node.is_missing:
            yield node
