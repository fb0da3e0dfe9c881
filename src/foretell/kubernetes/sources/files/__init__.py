"""Read the files of a checkout, for a render or for a search.

Start reading at `directories.py`, which reads files for a render. `scanning.py` finds the manifests
in a directory, and `malformed_documents.py` removes those that tools read differently.
`artifacts.py` and `includes.py` decide which files Flux sees. `both_revisions.py` presents the base
and the head as one tree, mostly for discovery.
"""
