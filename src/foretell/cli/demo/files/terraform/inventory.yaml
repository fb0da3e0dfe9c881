jobAgents:
  - name: tofu
    type: terraform
    config: {bin: tofu}

resources:
  - {identifier: prod-db, kind: Stack, metadata: {stage: production}}

deployments:
  - name: Database
    slug: database
    resourceSelector: resource.kind == "Stack"
    jobAgentSelector: jobAgent.name == "tofu"
    jobAgentConfig:
      repository: {url: ., path: database}
      varFiles: ["{{ environment.name }}.tfvars"]
