"""Write the sections of a report, independently of the output format.

`report/layout.py` assembles a commit's report from these, top to bottom:

    headline/          the first line, with its types in `headline_model.py`
    alerts.py          problems, with `findings.py`, `deletions.py`, `diagnostics.py`
    errors.py          the error messages of tools, shortened for an alert
    files.py           failed plans, and changed files that no plan covers
    effects.py         version labels, and edits of a Terraform state
    change_table.py    each distinct change, and the clusters that get it
    undeployed.py      changes that are merged, but not yet deployed
    commit_diffs.py    the titles of diffs, and which ones are omitted
    standing_notes.py  notes about the setup, which only the page and the log have
    footer.py          the last line, with `baselines.py`

Reports with a table also use `target_tables.py`, `object_table.py` and `highlights.py`.
All tables are built from the types in `cells.py`.

Start reading at `alerts.py`.
"""
