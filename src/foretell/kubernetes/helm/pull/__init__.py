"""Download charts and OCI artifacts (ADR 42). Start with `puller.py`.

Foretell downloads charts itself, so that it controls which hosts it connects to, and where it sends
credentials. `puller.py` resolves a version and keeps the cache. It reads chart repositories with
`index.py`, and OCI registries with `oci.py`.
"""
