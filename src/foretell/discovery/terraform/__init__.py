"""Find a repository's Terraform stacks, and how each of them is planned.

A root module doesn't say in which workspaces, and with which files, it's planned. There are three
sources for that, and the first one that exists counts: the inventory's list (`listed.py`), the
repository's `atlantis.yaml` (`atlantis.py`), and guesses from names and code (`guesses.py`). Start
reading at `stacks.py`, which chooses among them. `list_writer.py` turns guesses into a list.
"""
