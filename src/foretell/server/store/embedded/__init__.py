"""Run an embedded PostgreSQL if FORETELL_DATABASE_URL is not set.

People can then try the server without installing a database. Several processes can share one
embedded server, and the last one stops it. `reaper.py` stops it if they were all killed.

Start reading at `server.py`. `cluster.py` runs PostgreSQL's binaries, `locks.py` coordinates the
processes, and `accounts.py` determines who can connect.
"""

from foretell.server.store.embedded.server import EmbeddedPostgres

__all__ = ["EmbeddedPostgres"]
