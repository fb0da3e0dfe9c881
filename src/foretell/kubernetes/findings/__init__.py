"""Find out whether a change will deploy, and what it will break.

Start with `collect_findings` in `collect.py`. It takes the compared objects of one cluster
(`cluster.py`), and runs the checks that `table.py` lists.
"""
