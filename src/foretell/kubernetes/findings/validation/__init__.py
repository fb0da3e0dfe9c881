"""Let a real kube-apiserver validate a change. See ADR 34.

`selection.py` chooses the objects of a *dry run*, and `stand_ins.py` prepares them. `session.py`
applies them, and is the only module with I/O. `errors.py` reads the server's responses, and
`verdicts.py` turns them into findings. Start reading at `session.py`.
"""
