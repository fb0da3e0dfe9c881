"""Inventory files, selectors, templates and secret references.

The *inventory* is Foretell's configuration: the deployments, environments, resources, agents and
policies. Start reading at `load/schema.py`, which defines the files. `selectors.py` decides which
resources a deployment reaches, `template.py` fills in the config of each target, and `secrets.py`
resolves its secrets.
"""
