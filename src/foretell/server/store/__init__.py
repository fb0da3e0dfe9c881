"""Store everything in PostgreSQL: migrations, SQL statements, and conversion of rows.

This package implements the interface in `foretell.engine.store`. Start reading at `postgres.py`,
which opens the transactions. The statements are in `sql/`. Each subject, such as `plans.py`, has a
module that runs them.
"""
