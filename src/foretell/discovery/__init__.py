"""Find what a repository deploys.

Discovery lets people plan a repository without writing an inventory. It only reads files, and
renders nothing. `layout.py` sorts the files, `roots.py` finds those that nothing else includes,
`targets.py` names them, and `inventory.py` describes them as an inventory. Start reading at
`revisions.py`, which does that for both sides of a change. `terraform/` finds the stacks.
"""
