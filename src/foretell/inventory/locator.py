"""Find a repository's inventory in a checkout.

The default file is `foretell.yaml`. Its former name, `inventory.yaml`, is still read, because
ignoring it would drop its rules. Each checkout resolves the name on its own, so a pull request that
only renames the file has the same inventory in both revisions.

The inventory holds the policies, so a pull request must not be able to hide or replace it. A
checkout with both names is an error, and a broken inventory is still found, so that loading fails.
"""

import os
import re
from difflib import get_close_matches
from pathlib import Path
from typing import Final, Self

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.inventory.load.schema import DEFAULT_FILE, InventoryModel
from foretell.inventory.load.source_file import LIMITS
from foretell.system.tree import safe_join_tree
from foretell.text.yaml import load_documents

_OLD_FILE: Final = "inventory.yaml"
_DEFAULT_NAMES: Final = (DEFAULT_FILE, _OLD_FILE)
_KEYS: Final = [field.alias or name for name, field in InventoryModel.model_fields.items()]
_KEY_IN_TEXT: Final = re.compile(rf"(?m)^(?:{'|'.join(_KEYS)})\b|planValidationOpa|\bapprovers\b")
"""Matches a top-level key in invalid YAML. Rules and approvers count at any indentation."""
_TYPO_SIMILARITY: Final = 0.85


class InventoryLocator(Frozen):
    """The paths at which an inventory may be.

    Its methods raise InvalidRequest if a checkout has both default names, and AgentRejected if a
    symbolic link leads out of the checkout.

    Attributes:
        paths: The candidates in order of preference, relative to the repository. A path with one
            of the `_DEFAULT_NAMES` also stands for the other name in the same directory.
    """

    paths: tuple[Path, ...] = (Path(DEFAULT_FILE),)

    def narrow(self, *checkouts: Path) -> Self:
        """Keep only the first candidate that exists, trying the checkouts in order.

        Pass the base first, so that a change can't escape its policies with another candidate.
        """
        for checkout in checkouts:
            for path in self.paths:
                if self._resolve_name(checkout, path):
                    return replace(self, paths=(path,))
        return replace(self, paths=self.paths[:1])

    def find_relative(self, checkout: Path) -> Path | None:
        """Return the inventory's path in the repository, or None if the checkout has none."""
        resolved = (self._resolve_name(checkout, path) for path in self.paths)
        return next(filter(None, resolved), None)

    def find(self, checkout: Path) -> Path | None:
        """Return the file or directory to load, with links resolved, or None if there is none."""
        path = self.find_relative(checkout)
        return None if path is None else _follow_links(checkout, path)

    def list_paths(self, *checkouts: Path) -> tuple[str, ...]:
        """Return the distinct paths that the checkouts use, or else the first candidate."""
        used_paths = [path for path in map(self.find_relative, checkouts) if path is not None]
        paths = used_paths or self.paths[:1]
        return tuple(dict.fromkeys(path.as_posix() for path in paths))

    def list_warnings(self, checkout: Path) -> list[str]:
        """Return a warning if the checkout uses the former name, unless the user has passed it."""
        path = self.find_relative(checkout)
        if path is None or path.name != _OLD_FILE or path in self.paths:
            return []
        return [f"the name {path} is deprecated: rename it to {path.with_name(DEFAULT_FILE)}"]

    def _resolve_name(self, checkout: Path, path: Path) -> Path | None:
        """Return the candidate under the name that the checkout uses, or None if it's missing."""
        if path.name not in _DEFAULT_NAMES:
            return path if os.path.exists(checkout / path) else None

        new_path = path.with_name(DEFAULT_FILE)
        old_path = path.with_name(_OLD_FILE)
        has_new = os.path.exists(checkout / new_path)
        if not _has_inventory_at(checkout, old_path):
            return new_path if has_new else None

        # This also applies to `--file`. Otherwise, a pull request could add a file under the other
        # name, which CODEOWNERS doesn't protect, and replace the rules with it.
        if has_new:
            raise InvalidRequest(
                f"both {new_path} and {old_path} configure Foretell: move the settings of "
                f"{old_path} into {new_path}, and delete it"
            )
        return old_path


def _follow_links(checkout: Path, path: Path) -> Path:
    return checkout / safe_join_tree(checkout, str(path)).relative_to(checkout.resolve())


def _has_inventory_at(checkout: Path, path: Path) -> bool:
    """Return whether `path` exists, and isn't another tool's file with the same name."""
    if not os.path.exists(checkout / path):
        return False

    file = _follow_links(checkout, path)
    return not file.is_file() or _is_inventory_format(file.read_text("utf-8", "replace"))


def _is_inventory_format(text: str) -> bool:
    """Return False for another tool's file, such as Ansible's hosts or a Kubernetes manifest.

    A broken or misspelled inventory counts, so that loading it reports the mistake.

    >>> _is_inventory_format("all: {hosts: {db: {}}}")
    False
    >>> _is_inventory_format("polices: []")
    True
    >>> _is_inventory_format("policies: ["), _is_inventory_format("hosts: [")
    (True, False)
    """
    try:
        documents = load_documents(text, source=_OLD_FILE, limits=LIMITS)
    except InvalidRequest:
        return _KEY_IN_TEXT.search(text) is not None

    content = documents[0].value if documents else None
    if not content:
        return True
    if not isinstance(content, dict):
        return False
    return any(_is_inventory_key(str(key), value) for key, value in content.items())


def _is_inventory_key(key: str, value: object) -> bool:
    if key in _KEYS:
        return True

    is_ansible_group = isinstance(value, dict) and ("hosts" in value or "children" in value)
    return not is_ansible_group and bool(get_close_matches(key, _KEYS, cutoff=_TYPO_SIMILARITY))
