"""The example of `foretell demo` and `foretell serve --demo`: a chart, a stack and an inventory.

The example itself is in `files/`, and `repository.py` turns it into a git repository with two
revisions. Start reading at `command.py`, which plans it. `server.py` sets it up on a server
instead, with `files/server-inventory.yaml`.
"""
