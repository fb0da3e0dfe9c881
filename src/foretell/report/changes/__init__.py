"""Group the changes of many targets, and describe them.

Start reading at `change_groups.py`.
"""
