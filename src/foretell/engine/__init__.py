"""The steps of a plan.

    [pull_request →] submit → fan_out → invoke → settle [→ conclude] → report

Only the webhook's plans start at `pull_request`. Only the plan of a whole repository has
`conclude`, for which `planning/server.py` does the work. Each step saves its result and enqueues
the next one. Every step can run twice, even in parallel. `in_memory.py` runs a plan with the same
functions, but without a store and a queue, so start reading there.
"""
