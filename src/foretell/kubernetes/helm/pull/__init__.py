"""Download charts and OCI artifacts (ADR 42). Start with `puller.py`."""
