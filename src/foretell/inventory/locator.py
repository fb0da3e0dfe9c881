"""Find a repository's inventory in a checkout.

The inventory holds the policies, so a pull request must not be able to hide or replace it. A broken
inventory is still found, so that loading it fails.
"""

import os
from pathlib import Path
from typing import Self

from foretell.frozen import Frozen, replace
from foretell.inventory.load.schema import DEFAULT_FILE
from foretell.system.tree import safe_join_tree


class InventoryLocator(Frozen):
    """The paths at which an inventory may be.

    Attributes:
        paths: The candidates in order of preference, relative to the repository.
    """

    paths: tuple[Path, ...] = (Path(DEFAULT_FILE),)

    @property
    def path(self) -> str:
        """The preferred candidate. After `narrow`, it's the only one."""
        return self.paths[0].as_posix()

    def narrow(self, *checkouts: Path) -> Self:
        """Keep only the first candidate that exists, trying the checkouts in order.

        Pass the base first, so that a change can't escape its policies with another candidate.
        """
        existing = filter(None, map(self.find_relative, checkouts))
        return replace(self, paths=(next(existing, self.paths[0]),))

    def find_relative(self, checkout: Path) -> Path | None:
        """Return the inventory's path in the repository, or None if the checkout has none."""
        return next((path for path in self.paths if os.path.exists(checkout / path)), None)

    def find(self, checkout: Path) -> Path | None:
        """Return the file or directory to load, with links resolved, or None if there is none.

        Raises AgentRejected if a symbolic link leads out of the checkout.
        """
        path = self.find_relative(checkout)
        if path is None:
            return None
        return checkout / safe_join_tree(checkout, str(path)).relative_to(checkout.resolve())
