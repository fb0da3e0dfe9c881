"""Read the Rego files that the rules of an inventory refer to.

A rule names one `file`, or a `conftest` directory of policies for the tool Conftest. A pull request
can edit these paths and add symbolic links, so `FilesOnDisk` checks the real path of every file
before reading it: it must be inside the inventory's directory. An inventory that was sent to a
server uses `FilesInMemory`, which never reads the disk.
"""

import posixpath
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, Protocol

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen
from foretell.inventory.load.files import read_any_file
from foretell.system.tree import is_inside_any

_POLICY_RULE: Final = re.compile(
    r"""^(?:deny|violation|warn) (?: (?:_\w+)?\[ | \s*:?= )
      | ^[ \t]*(?:deny|violation|warn)(?:_\w+)? \s+contains\s""",
    re.MULTILINE | re.VERBOSE,
)
"""The head of a rule that Conftest evaluates: `deny[msg]`, `deny :=` or `warn_size contains`."""
_RULE_OR_TEST_DATA: Final = re.compile(r"(?m)^(?:deny|violation|warn)_\w+\s*:?=")
"""An assignment such as `deny_size :=`. Tests also name their inputs like this."""
_TEST_RULE: Final = re.compile(r"(?m)^test_")


class RuleFiles(Protocol):
    """The files next to an inventory. The methods raise InvalidRequest."""

    def read(self, path: str) -> str:
        """Return the text of a file."""

    def list_paths(self, directory: str) -> Sequence[str]:
        """Return the paths of the files at any depth below a directory."""


class FilesOnDisk(Frozen):
    """Implements `RuleFiles` for the files below `roots`."""

    roots: Sequence[Path]

    def read(self, path: str) -> str:
        self._require_inside(path)
        return read_any_file(Path(path))

    def list_paths(self, directory: str) -> Sequence[str]:
        self._require_inside(directory)
        paths = []
        for path in Path(directory).rglob("*"):
            if not path.is_dir():
                paths.append(str(path))
            elif path.is_symlink():  # `rglob` would silently skip the policies behind it
                raise InvalidRequest(f"{path} is a link to a directory; copy its files instead")
        return paths

    def _require_inside(self, path: str) -> None:
        if not is_inside_any(Path(path), self.roots):
            raise InvalidRequest(
                f"{path} is outside the inventory's directory; move it into the directory"
            )


class FilesInMemory(Frozen):
    """Implements `RuleFiles` for an inventory that was sent to a server."""

    texts: Mapping[str, str]

    def read(self, path: str) -> str:
        if path not in self.texts:
            raise InvalidRequest(f"{path} not found; put the rule's source in the `rego` field")
        return self.texts[path]

    def list_paths(self, directory: str) -> Sequence[str]:
        return [path for path in self.texts if path.startswith(f"{directory}/")]


def read_rule_file(files: RuleFiles, inventory_file: str, path: str) -> str:
    """Return a rule's source. `path` is relative to `inventory_file`. Raises InvalidRequest."""
    text = files.read(_resolve(inventory_file, path))
    if not text.strip():
        raise InvalidRequest("the file is empty; expected a Rego module")
    return text


def read_conftest_directory(
    files: RuleFiles, inventory_file: str, option: str | Mapping[str, str]
) -> dict[str, str]:
    """Return the Rego files of a rule's option `conftest`, by their paths in the directory.

    Unit tests are left out, because they often call functions that only Conftest has.

    Args:
        option: A path relative to `inventory_file`, or the files themselves.

    Raises:
        InvalidRequest: A file can't be read, or there is none.
    """
    if isinstance(option, str):
        directory = _resolve(inventory_file, option)
        paths = [path for path in files.list_paths(directory) if path.endswith(".rego")]
        texts = {posixpath.relpath(path, directory): files.read(path) for path in paths}
    else:
        texts = dict(option)

    sources = {path: text for path, text in sorted(texts.items()) if not _is_test(path, text)}
    if not sources:
        raise InvalidRequest("found no policies; expected a directory with .rego files")
    return sources


def _is_test(path: str, text: str) -> bool:
    r"""Return whether a file is named like a test, and has no `deny` or `warn` rule of its own.

    The name alone isn't enough: dropping a policy about load tests would lose its denials.

    >>> _is_test("limits_test.rego", "test_limits if { count(deny) == 1 }")
    True
    >>> _is_test("load_test.rego", "deny contains message if { ... }")
    False
    >>> _is_test("load_test.rego", "deny := {message | ... }")
    False
    >>> _is_test("load_test.rego", "deny_load := [message] if { ... }")
    False
    >>> _is_test("limits_test.rego", "deny_input := { ... }\ntest_limits if { ... }")
    True
    """
    if not path.endswith("_test.rego") or _POLICY_RULE.search(text):
        return False
    return bool(_TEST_RULE.search(text)) or not _RULE_OR_TEST_DATA.search(text)


def _resolve(inventory_file: str, path: str) -> str:
    if posixpath.isabs(path):
        raise InvalidRequest("expected a path relative to this file")
    return posixpath.normpath(posixpath.join(posixpath.dirname(inventory_file), path))
