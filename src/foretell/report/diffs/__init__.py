"""Choose, rank and shorten the diffs of a report.

Start reading at `diff_groups.py`.
"""
