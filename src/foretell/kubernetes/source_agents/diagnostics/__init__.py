"""Find what a plan can't determine about a source, from its renders in the base and the head.

Start reading at `find.py`. Its `find_diagnostics` runs the checks of these modules:

    render_problems.py   incomplete renders: new errors, hidden changes or pre-existing problems
    missing_values.py    the placeholders for Helm values that aren't in git
    hidden_values.py     values that only the cluster has, such as those of a Secret
    repositories.py      git repositories and OCI artifacts that may contain the changed files

`change.py` has the input that all checks share. The agent also calls `edits.py`, for the edits of a
chart that have no visible effect.
"""
