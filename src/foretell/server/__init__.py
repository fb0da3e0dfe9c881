"""The optional server, which plans changes for many teams and stores the results in PostgreSQL.

The API saves a request for a plan and queues a job. Workers run the jobs, each of which is one step
of a plan, and clients read the results through the API or the web pages.

    api/        the JSON API and GitHub's webhook
    web/        the HTML pages
    auth/       tokens, sign-in and roles, for both
    worker/     the loop that runs jobs
    steps/      the jobs, which call `foretell.engine`
    reporting/  comments and checks on GitHub
    plans/      operations on stored plans, for the API and the steps
    store/      the tables and the job queue

Start reading at `setup.py`, which connects these packages. Then follow a plan from
`api/routes/plans.py` through `steps/`.
"""
