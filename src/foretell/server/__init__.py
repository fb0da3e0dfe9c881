"""The server: its API, pages, authentication, database and worker.

The server is optional. It runs the steps of `foretell.engine` as jobs in PostgreSQL. Start reading
at `setup.py`, which connects the parts. Then follow a plan from `api/routes/plans.py` through
`store/` to `worker/tasks.py`.
"""
