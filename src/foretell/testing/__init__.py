"""Test tools for authors of agent plug-ins: the contract suite, a clock and a scripted agent.

Start reading at `agents.py`, which has the tests that every agent must pass.
docs/guides/python.md shows how to use them.
"""
