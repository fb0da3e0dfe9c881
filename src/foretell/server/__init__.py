"""The optional server, which plans changes for many teams and stores the results in PostgreSQL.

The API saves a request for a plan and queues a job. Workers run the jobs, each of which is one step
of `foretell.engine`, and clients read the results through the API or the web pages.

    api/       the JSON API and GitHub's webhook
    web/       the HTML pages
    auth/      tokens, sign-in and roles, for both
    store/     the tables and the job queue
    worker/    the loop that runs jobs

Start reading at `setup.py`, which connects these packages. Then follow a plan from
`api/routes/plans.py` through `store/` to `worker/tasks.py`.
"""
