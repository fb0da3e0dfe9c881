discovery:
  stacks:
    varFiles: ["{{ environment.name }}.tfvars"]
    paths:
      database: [production]
  overrides:
    database:
      jobAgentConfig: {bin: tofu}
