"""Find what a repository deploys, so that people can plan it without writing an inventory.

Discovery only reads files, and renders nothing. It produces *targets* (`target.py`): paths to plan,
each in one environment. Start reading at `repository.py`, which runs these steps:

1. `layout.py` classifies the files, `graph.py` links them, and `roots.py` finds the paths that
   nothing else includes. `terraform/` finds the stacks.
2. With a list in `discovery.apps`, `apps.py` builds the Kubernetes targets, and `list_edits.py`
   pairs them with those of the base's list. Without one, `guessed.py` chooses among the roots, and
   `targets.py` guesses their environments. `ci_targets.py` adds the releases that CI installs, and
   `clusters.py` separates the clusters that share a directory.
3. The targets get unique names, and guessed ones get a label for reports (`labels.py`).
   `inventory.py` converts them to an inventory.

The other entry points:

- `revisions.py` loads the inventories of a base and a head, and runs discovery if they need it.
- `standalone.py` finds a way to render a file that no target shows.
- `draft.py` and `starter.py` write the file for `foretell init`.
"""
