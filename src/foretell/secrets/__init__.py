"""Decide which values are secret, and mask them. The entry point is `masking.Secrets`.

Start reading at `masking.py`. docs/reference/secrets.md describes the behavior for users.

Finding secrets           `walker` in a document, `scanner` inside a string
  marked as sensitive     `sensitivity`, `secret_manifests`
  by name                 `names`, applied by `secret_fields` (objects, and strings that
                          parse as YAML) and `notations` (scripts)
  by format               `credentials`, `gitleaks_rules`
  in Helm values          `tracing`, `inputs` if the render fails, `hashed_inputs` if it hashes them
  by position             `rotation`, for the old value of a known secret
Finding their copies      `collector` fills a `secret_set`, `documents` parses, `search` searches
Keeping values readable   `readable`, `common_values`, `identifiers`, `references`, `privileges`,
                          `public_fields`, `randomness`
Marking changed secrets   `change_notes`

Every regular expression needs examples in tests/unit/secrets/test_pattern_examples.py. It must also
run in linear time on hostile text, hence the length limits, possessive quantifiers (`++`, `*+`) and
atomic groups (`(?>…)`). tests/unit/test_patterns.py checks that.
"""
