"""`foretell inventory`: check inventory files, and apply them to a server.

Start reading at `command.py`, which has `validate`, `diff` and `apply`. It also registers the
subcommands in `discover.py`, `import_argocd.py` and `schema.py`. `foretell.inventory` loads and
checks the files.
"""
