"""`foretell inventory`: check inventory files, and apply them to a server.

Start reading at `command.py`, which has `schema`, `validate`, `diff` and `apply`. It also registers
the subcommands in `discover.py` and `import_argocd.py`. `foretell.inventory` loads and checks the
files.
"""
