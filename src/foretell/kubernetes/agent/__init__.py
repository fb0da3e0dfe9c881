"""The steps that all Kubernetes agents share: resolve the config, and compare two renders.

An *agent* is a plug-in that plans one target, such as `web` on `prod-eu`. It compares two *sides*:
the current one (the base revision, or the deployed version) and the proposed one.

`sides.py` holds their configs, `manifests.py` their renders, and `compare.py` compares those.
Start reading at `base.py`, which runs these steps.
"""
