"""A client for Argo CD's REST API that doesn't overload the server.

Start reading at `client.py`, which has the endpoints, and returns the types of `models.py`.
`connection.py` sends and retries the requests, within the limit of `concurrency.py`, and `pool.py`
shares both between plans. `errors.py` explains a failure, and `helm_command.py` masks it.
"""
