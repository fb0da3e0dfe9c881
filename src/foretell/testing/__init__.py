"""Test tools for authors of agent plug-ins. The names in this package are public API.

Start reading at `agents.py`, which has the tests that every agent must pass. `scripted.py` and
`clock.py` have fakes for unit tests. `test_runner.py` isn't a test: it's the fake agent of type
`test-runner`. docs/guides/write-an-agent.md shows how to test an agent.
"""
