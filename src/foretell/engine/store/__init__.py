"""What the engine needs from a database. `foretell.server.store` implements it.

This package has only interfaces and values, so that the steps of a plan don't depend on PostgreSQL.
Start reading at `interface.py`. `rows.py` has the values that it exchanges.
"""
