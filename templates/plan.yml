# A GitLab CI/CD component that plans merge requests. See docs/howto/ci.md.
spec:
  inputs:
    image:
      description: Foretell's container image, with a tag or a digest.
    file:
      description: The inventory, a file or a folder. By default, inventory.yaml if it exists.
      default: ""
    deployment:
      description: The slug of one deployment. By default, all are planned, and share the status `foretell / plan`.
      default: ""
    job-name:
      description: The name of the job.
      default: foretell
    stage:
      description: The stage of the job.
      default: test
---
"$[[ inputs.job-name ]]":
  stage: $[[ inputs.stage ]]
  image:
    name: $[[ inputs.image ]]
    entrypoint: [""]
  # A status belongs to a commit, so a branch without rules must not be able to make it pass.
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event" && $CI_MERGE_REQUEST_TARGET_BRANCH_PROTECTED == "true"
  needs: []
  interruptible: true
  variables:
    GIT_DEPTH: "0"
    PLAN_FILE: $[[ inputs.file ]]
    PLAN_DEPLOYMENT: $[[ inputs.deployment ]]
  # The project's defaults are written for other jobs.
  before_script: []
  after_script: []
  cache: []
  services: []
  script:
    - foretell plan --local --comment ${PLAN_FILE:+--file "$PLAN_FILE"} --deployment "$PLAN_DEPLOYMENT"
