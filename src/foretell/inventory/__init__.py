"""Foretell's configuration, the *inventory*: how it is loaded and evaluated.

An inventory lists deployments, environments, resources (such as clusters), job agents (the tools
that plan, such as Helm) and policies. A *target* is a deployment on one resource in one
environment. Start reading at `load/schema.py`, which defines the files.

- `locator.py` finds the inventory in a checkout, and `load/` reads and checks it.
- `selectors.py` evaluates the CEL expressions that choose a deployment's targets.
- `template.py` fills in the config of each target, and `secrets.py` resolves its secrets.
- `changes.py` compares two inventories, and `repository.py` finds the git repositories in a config.
- `validation.py` words pydantic's errors, and `json_schema.py` exports the schema for editors.
- `bundle.py` merges the files for a server.
- `policy_targets.py` lists the targets that a policy applies to, and the policies that have none.

A pull request can edit the inventory, so selectors, templates and secret references are untrusted.
Each of their modules starts with the rules that contain them.
"""
