"""The pages of a server. `foretell.report.html` has the parts that show a plan.

Pages are rendered on the server (ADR 20). Start reading at `app.py`, which lists the URLs, and then
at `plan.py`. `base.py` has the sessions and the security checks that every page needs.
"""
