"""Decide what is secret, and mask it. Callers use `masking.Secrets`.

Start reading at `masking.py`. The other modules follow the sections of docs/reference/secrets.md:

What is secret             `walker` applies the rules to a document, `scanner` to a string
  1. It's marked sensitive `sensitivity`
  2. Its name looks secret `names`, and `notations` for names in scripts and config files
  3. It has a known format `credentials`
Copies of a secret         `collector` and `search`
Values inside a Secret     `tracing`
What stays readable        `readable`, and `documents` to parse a secret into fields
What looks random          `randomness`
"""
