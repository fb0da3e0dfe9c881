"""Keep random and generated values from looking like changes, without hiding a real one.

Two renders of one revision show which parts vary. Start reading at `unstable_fields.py`, which puts
placeholders in their place, with `random_text.py` and `timestamps.py` for parts of a string.
`hidden_changes.py` detects an edit behind a placeholder, and `random_names.py` matches the objects
whose names are random.
"""
