"""Jsonnet: evaluate a file of an Argo CD source, or a Tanka environment.

Start reading at `renderer.py`, which the rest of Foretell calls. `tanka.py` adds Tanka's
conventions, and `child.py` evaluates the code in a child process.
"""
