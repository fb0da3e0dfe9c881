"""Check, test and evaluate policy rules with Open Policy Agent (OPA).

Start reading at `opa.py`, the entry point. A rule that can't be evaluated never passes (ADR 8).

- To evaluate: `input.py` builds the rules' input from a target's results, `runtime.py` runs OPA
  with limits, and `result.py` turns its output into a verdict.
- To find mistakes beforehand: `opa.py` and `input_paths.py` check the references that
  `rego_tree.py` reads from a rule's syntax tree into a `Module` (`rego.py`).
- `conftest_rules.py` runs policies written for Conftest, and `suite.py` runs the tests of rules,
  whose file names and format are in `suite_files.py`.
- For `foretell policy`: `local_files.py` reads rules from disk, `plan_inputs.py` collects the
  inputs of a finished plan, and `examples.py` records them as test cases.
"""
