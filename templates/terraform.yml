# A GitLab CI/CD component that plans merge requests, and runs Terraform in a job of its own.
# See docs/howto/apply.md.
spec:
  inputs:
    image:
      description: Foretell's container image, with a tag or a digest.
    file:
      description: The inventory, a file or a folder. By default, inventory.yaml if it exists.
      default: ""
    environment:
      description: The environment that FORETELL_GITLAB_TOKEN and the plan key are limited to.
      default: foretell
    stage:
      description: The stage of the jobs.
      default: test
---
.foretell:
  stage: $[[ inputs.stage ]]
  image:
    name: $[[ inputs.image ]]
    entrypoint: [""]
  # A status belongs to a commit, so a branch without rules must not be able to make it pass.
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event" && $CI_MERGE_REQUEST_TARGET_BRANCH_PROTECTED == "true"
  interruptible: true
  variables:
    GIT_DEPTH: "0"
    PLAN_FILE: $[[ inputs.file ]]
  # The project's defaults are written for other jobs.
  before_script: []
  after_script: []
  cache: []
  services: []

foretell-terraform:
  extends: .foretell
  needs: []
  script:
    - rm -rf .foretell-plans
    - FORETELL_SAVE_TERRAFORM=.foretell-plans foretell plan --local --comment ${PLAN_FILE:+--file "$PLAN_FILE"}
  artifacts:
    paths: [.foretell-plans]
    expire_in: 1 day

foretell:
  extends: .foretell
  needs: [foretell-terraform]
  environment:
    name: $[[ inputs.environment ]]
    action: prepare
  script:
    - FORETELL_LOAD_TERRAFORM=.foretell-plans foretell plan --local --comment ${PLAN_FILE:+--file "$PLAN_FILE"}
