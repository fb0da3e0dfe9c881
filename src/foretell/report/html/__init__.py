"""Show plans as HTML: the view models, templates and styles of HTML files and of the web UI.

Start reading at `plan_view.py`, which computes the rows of a plan's page. `group_view.py` does the
same for the dialog with the diffs. `render.py` passes them to the Jinja files in `templates/`.
"""
