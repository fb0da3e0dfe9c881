# A GitLab CI/CD component that plans merge requests, applies them, and detects drift.
# See docs/guides/gitlab.md.
spec:
  inputs:
    image:
      description: Foretell's container image, with a tag or a digest.
    terraform:
      description: Add the jobs that plan and apply Terraform, and that detect drift.
      type: boolean
      default: false
    allow-provisioners:
      description: Let an apply run Terraform's provisioners.
      type: boolean
      default: false
    file:
      description: The inventory, a file or a directory. By default, foretell.yaml if it exists.
      default: ""
    deployment:
      description: The slug of one deployment. By default, all are planned, and share the status `foretell / plan`.
      default: ""
    job-name:
      description: The name of the job that comments, and the start of the names of the other jobs and of the environments.
      default: foretell
    stage:
      description: The stage of the jobs.
      default: test
---
".$[[ inputs.job-name ]]":
  stage: $[[ inputs.stage ]]
  image:
    name: $[[ inputs.image ]]
    entrypoint: [""]
  variables:
    GIT_DEPTH: "0"
    PLAN_FILE: $[[ inputs.file ]]
    PLAN_DEPLOYMENT: $[[ inputs.deployment ]]
  # The project's defaults are written for other jobs.
  before_script: []
  after_script: []
  cache: []
  services: []

# This job runs code of the merge request. It has no environment, so it gets neither the token nor
# the plan key.
"$[[ inputs.job-name ]]-terraform":
  extends: .$[[ inputs.job-name ]]
  rules:
    - &only-with-terraform
      if: '"$[[ inputs.terraform ]]" != "true"'
      when: never
    # A status belongs to a commit, so a branch without rules must not be able to make it pass.
    - &merge-request
      if: $CI_PIPELINE_SOURCE == "merge_request_event" && $CI_MERGE_REQUEST_TARGET_BRANCH_PROTECTED == "true"
  needs: []
  interruptible: true
  script:
    - &options set -- ${PLAN_FILE:+--file "$PLAN_FILE"} --deployment "$PLAN_DEPLOYMENT"
    - rm -rf .foretell-plans
    - FORETELL_SAVE_TERRAFORM=.foretell-plans foretell plan --local --comment "$@"
  artifacts:
    paths: [.foretell-plans]
    expire_in: 1 day

"$[[ inputs.job-name ]]":
  extends: .$[[ inputs.job-name ]]
  rules: [*merge-request]
  needs:
    - job: $[[ inputs.job-name ]]-terraform
      optional: true
  interruptible: true
  environment:
    name: $[[ inputs.job-name ]]/plan
    action: prepare
  script:
    - *options
    - if [ "$[[ inputs.terraform ]]" = true ]; then export FORETELL_LOAD_TERRAFORM=.foretell-plans; fi
    - foretell plan --local --comment "$@" ${PLAN_TERRAFORM_JSON:+--terraform-json "$PLAN_TERRAFORM_JSON"}

"$[[ inputs.job-name ]]-apply":
  extends: .$[[ inputs.job-name ]]
  rules:
    - *only-with-terraform
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH && $CI_PIPELINE_SOURCE != "schedule"
  dependencies: []
  interruptible: false
  # A retry resumes a failed apply, so only a person may start one.
  retry: 0
  resource_group: $[[ inputs.job-name ]]
  environment:
    name: $[[ inputs.job-name ]]/apply
  script:
    - *options
    - if [ "$[[ inputs.allow-provisioners ]]" = true ]; then set -- "$@" --allow-provisioners; fi
    - exec foretell apply "$@"

"$[[ inputs.job-name ]]-drift":
  extends: .$[[ inputs.job-name ]]
  rules:
    - *only-with-terraform
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH && $CI_PIPELINE_SOURCE == "schedule"
  needs: []
  resource_group: $[[ inputs.job-name ]]
  environment:
    name: $[[ inputs.job-name ]]/drift
    action: verify
  script:
    - *options
    # A retried job has its pipeline's commit, which may no longer be the tip.
    - git -c safe.directory='*' checkout --quiet --detach "refs/remotes/origin/$CI_COMMIT_BRANCH"
    - foretell drift --issue "$@"
