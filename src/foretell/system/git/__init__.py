"""Run git: `checkouts` of revisions, `changes` between commits, and the `command` itself.

Start reading at `checkouts.py`, which gives each revision a read-only directory in the cache.
`command.py` runs git without hooks and without the machine's configuration. Nothing here changes
the user's repository.
"""

from foretell.system.git.checkouts import Checkouts

__all__ = ["Checkouts"]
