"""`foretell inventory`: check inventory files, and apply them to a server.

Start reading at `command.py`, which registers all subcommands. `discover.py`, `import_argocd.py`
and `schema.py` each have one more.
"""
