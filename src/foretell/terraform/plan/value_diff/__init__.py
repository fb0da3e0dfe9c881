"""Compare the values of one change, and write the differences as lines of a diff.

Start reading at `attributes.py`, which handles a change's top-level attributes. `value_changes.py`
compares what is nested in them, `elements.py` matches the elements of lists, and `hcl.py` writes
a value.
"""
