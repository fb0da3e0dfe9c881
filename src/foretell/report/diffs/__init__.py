"""Choose, rank and shorten the diffs of a report.

    diff_groups.py     `group_diffs` ranks the diffs, and merges those of similar objects
    versions.py        removes the hunks that only repeat a new version
    lines.py           `format_diff_lines` truncates and highlights a diff for display
    signs.py           adapts Terraform's plan output to diff highlighting
    side_by_side.py    formats two texts in columns
    context.py         recomputes stored diffs with more or fewer context lines

Start reading at `diff_groups.py`. Diffs that several targets share are merged earlier, in
`changes/change_groups.py`, which also drops the context lines that differ between them.
"""
