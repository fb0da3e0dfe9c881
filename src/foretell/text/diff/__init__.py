"""Compare two values field by field, and two texts line by line.

Start reading at `fields.py` for values. It pairs the elements of lists with `align.py`. For texts,
start at `unified.py`, which formats the equal and changed lines that `matching.py` finds.
`indentation.py` finds the path of a hunk without context. `hunks.py` takes a formatted diff
apart again, for reports. `words.py` finds the changes within a line, and `shortening.py` cuts a
long line around them.
"""
