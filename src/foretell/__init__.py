"""Foretell shows what a deployment will change before it happens.

`cli` is the entry point. `engine` runs a plan, `kubernetes` and `terraform` compute the changes,
`policy` judges them, and `report` shows them. Start with docs/architecture.md, which follows one
changed file through all of these.
"""
