"""Find what a repository deploys, so that people can plan it without writing an inventory.

Discovery only reads files, and renders nothing. It produces *targets* (`target.py`): paths to plan,
each in one environment. Start reading at `repository.py`, which runs these steps:

1. `scan/` classifies the files and links them. `terraform/` finds the stacks.
2. With a list in `discovery.apps`, `apps.py` builds the Kubernetes targets, and `list_edits.py`
   pairs them with those of the base's list. Without one, `guess/` detects them.
3. The targets get unique names, and `inventory.py` converts them to an inventory.

The other entry points:

- `revisions.py` loads the inventories of a base and a head, and runs discovery if they need it.
- `fallback/` finds a way to render a file that no target shows.
- `init/` writes the file for `foretell init`.
"""
