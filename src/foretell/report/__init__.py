"""Show plans: in a terminal, and as Markdown, HTML and JSON.

All formats say the same things. Start reading at `layout.py`, which chooses them for a commit: the
first line (`headline.py`), the problems (`alerts.py`), and what changes where (`sentences.py` and
`destinations.py`). `terminal.py`, `markdown/` and `html/` only format that. `document.py` defines
the JSON.
"""
