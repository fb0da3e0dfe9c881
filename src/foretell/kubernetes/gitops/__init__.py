"""The road from a target's config to its result, for all agents that render from files.

    config → sources → walk → pairs → doubts → compare → findings

An agent only turns its config into sources (`agent.py`). `walk.py` follows them through Flux and
Argo CD objects to further sources, and returns a pair of renders for each (`pairs.py`). `doubts.py`
says what a pair leaves open. `compare.py` compares the objects, row by row, and `findings.py`
checks them. Start reading at `SourceAgent.diff_sides`.
"""
