"""Store everything in PostgreSQL.

Start reading at `postgres.py`, which opens the store and its transactions, then `session.py`.

- Each subject has a module, such as `plans.py` or `tokens.py`. Its methods run statements by name.
  To find the SQL of `self.execute("insert_plan", ...)`, search `sql/` for `-- name: insert_plan`.
  `session.py` describes the format of those files.
- `rows.py`, `codec.py` and `adapters.py` convert between rows and dataclasses. Read
  `codec.py` before you rename a field of a stored dataclass.
- `migrate.py` upgrades the schema, and `installation.py` checks it.
- `queue/` is the job queue. `embedded/` runs PostgreSQL if no database is configured.
"""
