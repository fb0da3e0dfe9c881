"""Find a way to render the changed files that no target shows. `planning/fallback/` plans them.

Start reading at `standalone.py`, which chooses the sources. `moved_manifests.py` keeps together the
files between which objects move, and `standalone_sources.py` converts the sources to inventories.
"""
