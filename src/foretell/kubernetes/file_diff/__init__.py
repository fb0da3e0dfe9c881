"""Compare manifest files that another tool has rendered, for `foretell diff`.

Start reading at `compare.py`. `sides.py` reads the files.
"""
