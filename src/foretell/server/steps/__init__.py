"""The jobs that run a plan on a server.

    [pull_request →] submit → fan_out → invoke → settle [→ conclude] → report

Only the webhook's plans start at `pull_request`, and only those with changed files need
`conclude`. The other steps are outside this chain: `record` saves a deployed version, `refresh`
has outdated plans repeated, `override` saves a user's decision to override a denial, and `sweep`
cleans up periodically.

A step saves its result and enqueues the next job in one transaction (ADR 17). A job can run twice,
even concurrently, so every step is idempotent. Steps never import each other.

Start reading at `submit.py`, and follow the chain.
"""
