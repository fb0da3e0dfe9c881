"""The routes of the API, by subject.

A route checks the caller's role, reads the request, and calls the engine or the store. Start
reading at `plans.py`, which has the calls of ctrlplane's RFC 0004.
"""
