"""The engine's interface to its database. `foretell.server.store` implements it with PostgreSQL.

Start reading at `interface.py`. `Store.begin` opens a transaction, `Tx`, which combines the
protocols of the other modules, one module per subject. `planned.py` has the values from which
a plan is built.

`RepositoryRecord`, `ObservedTarget` and `UserIdentity` are stored as JSON. Before you rename one of
their fields, see `server/store/stored_names.py`.

`pull_requests.py` and `reports.py` also have the interfaces to GitHub: `Forge` and `Reporter`.
"""
