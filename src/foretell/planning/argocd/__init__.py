"""Plan a commit on the Applications of an Argo CD server, without an inventory file.

Start reading at `plan.py`. `change.py` finds the Applications that the commit affects, and
`applications.py` connects to the server.
"""
