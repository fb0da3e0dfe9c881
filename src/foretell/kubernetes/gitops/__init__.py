"""The road from a target's config to its result, for all agents that render from files.

    config → sources → walk → pairs → diagnostics → compare → findings

An agent only turns its config into sources (`agent.py`). `walk.py` follows them through Flux and
Argo CD objects to further sources, and returns a pair of renders for each (`pairs.py`).
`diagnostics.py` says what a pair leaves open. `compare.py` compares the objects, and `findings.py`
checks them. Start reading at `SourceAgent.diff_sides`.

An *application* is one Argo CD Application or Flux Kustomization with its objects. The agent
returns its outcome in `Done.applications`, and the engine makes it a target of the plan.

The walk finds the files of a source before it renders anything (`inputs.py`), so that it can skip
most sources. Those that have changed take this way to the report:

    Inputs.paths → SourcePair.changed_files → Evidence.changed_files → engine/coverage/
"""
