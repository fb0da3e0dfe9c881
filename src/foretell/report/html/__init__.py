"""Show plans as HTML: the view models, templates and styles of HTML files and of the web UI.

`plan_view.py` builds the tables of a plan's page from the rows in `plan_rows.py`, and
`group_view.py` the dialog with the diffs. `render.py` sets up Jinja for `templates/`. `files.py`
renders `--output html`, and `server/web/` serves the same templates as pages.

`diff.py`, `syntax.py` and `prose.py` build markup without templates, and escape text themselves.

Start reading at `plan_view.py`.
"""
