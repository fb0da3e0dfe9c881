"""Plan a commit: what is planned for it, by whose rules, and what blocks it.

Start reading at `commit.py`, which has the whole procedure. It needs a `PlannedChange`, and there
are two ways to get one. `local.py` reads two revisions that the user trusts. `pull_request.py`
reads a pull request, which must not choose the rules that evaluate it (ADR 30). `server.py`
connects the procedure to a server's steps.
"""
