"""Sample files and types for the tests of auto-detection."""

from collections.abc import Callable

from foretell.discovery.inventory_pair import RevisionInventories

Discover = Callable[..., RevisionInventories]

BACKEND = 'terraform {\n  backend "s3" {}\n}\nvariable "size" {}\n'
SIZE = "size = 1"
ATLANTIS = """\
projects:
  - {name: eu, dir: ./db, workflow: own}
  - {name: us, dir: db, workspace: america, workflow: own}
workflows:
  own:
    plan:
      steps:
        - init: {extra_args: ["-backend-config=key=$PROJECT_NAME"]}
        - plan: {extra_args: [-var-file, "../settings/${PROJECT_NAME}.tfvars", "-var 'a=b c'"]}
"""

GUESSES_WITH_ROLE = """\
discovery:
  overrides:
    agent:terraform:
      plan: {enabled: true}
      jobAgentConfig: {env: [{name: TF_VAR_role, from: PROD_ROLE, environments: [prod]}]}
"""
