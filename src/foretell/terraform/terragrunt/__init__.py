"""Run Terraform for a Terragrunt unit. `graph/units.py` finds what a unit reads.

A unit is prepared so that the rest of Foretell can treat it as a root module (ADR 36). Start
reading at `copy.py`. It edits a private copy with `rewrite.py`, and runs `wrapper.py` in place of
Terraform.
"""
