"""`make demo-server`: the examples of RFC 0004 and RFC 0013, on a real server with real agents.

Argo CD, HCP Terraform and GitHub are the fakes from `tests/support/services`, which is why this
isn't part of the wheel. `examples.py` sets them up, for the demo and for the tests that compare
with the RFCs.
"""
