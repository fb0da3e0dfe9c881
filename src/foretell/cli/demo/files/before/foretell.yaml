# What this repository deploys, and its rules. See docs/guides/discovery.md.
discovery:
  apps:
    paths:
      charts/storefront:
        namespace: storefront
        valuesFiles: [/envs/common.yaml, "/envs/{{ environment.name }}.yaml"]
        environments:
          - development/dev-1
          - development/dev-2
          # Stays on an old image until its hardware is replaced.
          - name: development/dev-pinned
            values:
              image: {tag: 1.7.4}
          - staging/staging-eu
          - staging/staging-us
          - production/prod-ap
          - production/prod-eu-1
          - production/prod-eu-2
          - production/prod-us

policies:
  - name: guard-rails
    selector: environment.name == "production"
    rules:
      - planValidationOpa:
          name: two-replicas
          description: A single replica is unavailable while its node is replaced.
          file: policies/two_replicas.rego
