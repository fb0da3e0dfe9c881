"""`foretell init`: find what a repository deploys, and write an inventory for it.

Start reading at `command.py`, the only module. It prints what `foretell.discovery` finds, writes
the file, and shows a first plan.
"""
