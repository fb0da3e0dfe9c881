"""Read, mask, hash and format Terraform and OpenTofu plans.

The input is the JSON that `terraform show -json PLANFILE` prints. Nothing here runs Terraform.
Start reading at `plan.py`, which defines a parsed plan, and then `result.py`, which combines most
of the steps below.

Read a plan:

    parse            Validates the JSON, and returns a `ParsedPlan`.
    configuration    The provisioners and providers in the plan's configuration.
    verdict          Counts the changes, and picks a category such as "destructive".
    counts           The counts in the form that the Kubernetes operator stores.
    pending          The parts of a plan that the base's own plan has too.

Mask its secrets, before it is shown or stored:

    redaction        Returns a masked copy of a plan.
    sensitive_flags  Determines which parts of the JSON are sensitive.
    origins          Finds the strings that come from a decrypted file or a quiet command.
    unmarked         Guesses the other secrets that Terraform doesn't mark.
    messages         Masks the secrets that errors quote.

Decide whether it is the approved plan. These need the unmasked plan:

    hash             A keyed hash of the changes.
    approval         A hash that also covers the stack's files, backend and providers.
    fingerprint      A digest of each change, to match approvals and to explain mismatches.
    parts            A digest of each changed value, by origin, to keep a review across merges.
    remainder        Recognizes the changes that a failed apply didn't complete.
    compare          Lists the differences between two plans.

Warn about it:

    findings         Likely failures and data loss. It uses `renames` and `resource_types`.

Format it:

    result           The result that reports, rules and approvals read. `sides` has the old and
                     new text of each change, and `stack_result` adds notes about the stack.
    pending_notes    Marks the pending changes in that result.
    report           JSON, Markdown and HTML rows for `foretell tfplan show`.
    plan_text        Text in the style of `terraform plan`. It uses `value_diff/`.
    ordering         Sorts and groups the changes, for all of these formats.
    labels           The address and the notes of one change, for all of these formats.
"""
