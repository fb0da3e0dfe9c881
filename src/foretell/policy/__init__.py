"""Check, test and evaluate policy rules with Open Policy Agent (OPA).

Start reading at `opa.py`. It evaluates rules on the document that `input.py` builds from a target's
results, and `result.py` turns the answer into a verdict. A rule that can't be evaluated never
passes (ADR 11). `conftest_rules.py` adapts that document for policies written for Conftest.
"""
