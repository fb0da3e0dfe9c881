discovery:
  stacks:
    enabled: true
    varFiles: ["environments/{{ environment.name }}.tfvars"]
    backendConfig:
      path: "{{ environment.name }}.tfstate"
    paths:
      database: [staging, prod]
