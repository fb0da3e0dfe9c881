"""The engine's interface to its database. `foretell.server.store` implements it with PostgreSQL.

Start reading at `interface.py`. `Store.begin` opens a transaction, `Tx`, which combines the
protocols of the other modules, one module per subject. `rows.py` has the values that they share.

`pull_requests.py` and `reports.py` also have the interfaces to GitHub: `Forge` and `Reporter`.
"""
