"""Decide what is secret, and mask it. The policy is docs/reference/secrets.md.

Callers use `masking.Secrets`. The other modules each implement one part of the policy:

1. It's marked               `marks` for Terraform, `members` for Kubernetes Secrets
2. It has a secret name      `names`, applied to objects by `members` and to texts by `text`
3. It has a known format     `credentials`
Secret everywhere            `search` on one target, `across_targets` on the others
The change is visible        `change_notes`
Documents are parsed         `structure`
Common values and names      `values`
"""
