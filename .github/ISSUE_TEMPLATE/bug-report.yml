name: Bug report
description: A plan is wrong, or a command fails.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        If Foretell leaked a secret, or a pull request got around a rule or an approval, don't open an issue. Report it privately on the **Security** tab.

        Remove secrets from everything that you paste. Masking can miss one.
  - type: dropdown
    id: problem
    attributes:
      label: Type of problem
      options:
        - The plan missed a change, or wrongly reported "No changes"
        - The plan reported a change or a finding that isn't real
        - The result is Unknown, but shouldn't be
        - A command failed or hung
        - Something else
    validations:
      required: true
  - type: textarea
    id: reproduction
    attributes:
      label: Steps to reproduce
      description: A link to a public commit is ideal. Otherwise, give the smallest set of files, your edit, and your `foretell.yaml` if you have one.
    validations:
      required: true
  - type: textarea
    id: output
    attributes:
      label: Command and output
      description: If a command fails, run it again with `FORETELL_LOG_LEVEL=debug`.
      render: text
    validations:
      required: true
  - type: textarea
    id: expected
    attributes:
      label: Expected result
      description: If you deployed the change, describe what really happened.
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: Paste the output of `foretell --version`. Add your operating system, your CI system, and the version of Flux, Argo CD, Helm or Terraform.
    validations:
      required: true
