"""Evaluate a Jsonnet file of an Argo CD source, or a Tanka environment.

`program.py` collects the files that the code imports, `render.py` has `child.py` evaluate them in a
separate process, and `tanka.py` applies Tanka's conventions to the output. Start reading at
`renderer.py`, which connects these steps, and finds the entry points for discovery.
"""
