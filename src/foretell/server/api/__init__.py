"""The HTTP API, as docs/reference/api.md describes it.

Start reading at `app.py`, which builds the application, and then at `routes/plans.py`. A request
passes through these modules:

    middleware.py                 assigns an id, logs, and catches crashes
    routes/, webhook.py           the handlers; `server/auth/` checks the tokens for `routes/`
    requests.py, bodies.py        read and validate the body
    services.py                   the store, the agents, and lookups that routes share
    responses.py, documents.py    build the response
    problems.py                   converts an exception to an error response

Some routes have a module for their logic: `plan_checks.py` checks a request for a plan, `events.py`
streams a plan, and `approvals.py` reads TerraformPlans from Kubernetes. `item_parsing.py`,
`items.py` and `item_documents.py` parse, save and serialize the items of inventories. `openapi.py`
describes the routes for docs/reference/openapi.json.
"""
