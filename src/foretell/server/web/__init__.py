"""The web UI of a server. `foretell.report.html` has the views and templates that show a plan.

Pages are rendered on the server (ADR 20). Start reading at `app.py`, which lists the URLs, and then
at `plan.py`. A new page needs a `PageRoute` in `app.py`, a call to `access.authorize`, and a
template that extends `base.html`.

`base.py` has the protections that apply to every page. `login.py` starts sessions, and `access.py`
checks them.
"""
