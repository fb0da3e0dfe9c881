"""Write the inventory that `foretell init` creates.

Start reading at `starter.py`. `draft.py` adds the guessed targets, as a list for a person to check.
"""
