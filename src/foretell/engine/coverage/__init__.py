"""Compute the coverage of each changed file: which targets read it, or why none does (ADR 4).

A plan must not report "No changes" if it has overlooked a changed file. Start reading at
`calculator.py`, which combines these modules:

- `readers.py` finds the targets that read a file, and falls back to `config_paths.py`.
- `file_types.py` guesses whether a file is deployment input, which gets a warning if it's unread.
- `data_files.py` recognizes the other files that a script could deploy, which reports only name.
- `hidden_changes.py` detects edits that no rendered object shows.

They read files through `checkouts.py`. The other entry point, `lines.py`, locates findings in the
changed files, and `unread.py` applies the policies to the files that no target reads.
"""
