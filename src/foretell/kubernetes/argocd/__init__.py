"""Argo CD: its Applications and ApplicationSets, and the agent that asks its server.

Foretell renders most Applications from the repository's files, without Argo CD. Start reading at
`translate.py`, which turns an Application into sources to render. `source.py` chooses the tool for
each, and `application_set.py` generates the Applications of an ApplicationSet. `server/` asks a
real Argo CD instead.
"""
