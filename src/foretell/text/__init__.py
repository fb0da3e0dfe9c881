"""YAML, exact JSON, line diffs and URLs. Pure: no I/O, clock or environment.

These modules don't depend on plans, and every other package can use them. They're mostly
independent, so start reading at the one you need: `yaml/` to parse a manifest, `diff/` to
compare two values, or `wording.py` to write a message.
"""
