"""Show plans in a terminal, and as Markdown, HTML and JSON.

The content of a report is chosen once, so that all formats agree:

    changes/     groups the targets that have the same changes, and describes those changes
    diffs/       chooses, ranks and shortens the diffs
    sections/    writes the headline, the alerts and the other sections
    layout.py    assembles the sections into a `ReportLayout`

`terminal.py`, `markdown/` and `html/` format that content, and `document/` defines the JSON.
`comparison.py` is the report of `foretell diff`.

Start reading at `layout.py`.
"""
