"""Read what a repository's files say about each other, without choosing targets.

Start reading at `layout.py`, which classifies the files. `references.py` finds the paths that each
one names, and `graph.py` links them. `aliases.py` recognizes the repository's own URLs.
`helmfiles.py` and `terragrunt_units.py` find the files that those tools deploy.
"""
