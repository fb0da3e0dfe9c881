# The inventory of `foretell serve --demo`. A server plans versions, so it lists its deployments.
workspace: demo

jobAgents:
  - name: helm
    type: helm
    config:
      chart: charts/storefront
      repoURL: REPOSITORY
      revision: "{{ version.tag }}"
      namespace: storefront
      kubeVersion: "1.34"

environments:
  - name: development
    resourceSelector: resource.metadata.stage == "development"
  - name: staging
    resourceSelector: resource.metadata.stage == "staging"
  - name: production
    resourceSelector: resource.metadata.stage == "production"

resources:
  - {identifier: dev-1, kind: Cluster, metadata: {stage: development, region: eu}}
  - {identifier: dev-2, kind: Cluster, metadata: {stage: development, region: us}}
  # Stays on an old image until its hardware is replaced.
  - {identifier: dev-pinned, kind: Cluster, metadata: {stage: development, region: eu}, variables: {imageTag: 1.7.4}}
  - {identifier: staging-eu, kind: Cluster, metadata: {stage: staging, region: eu}}
  - {identifier: staging-us, kind: Cluster, metadata: {stage: staging, region: us}}
  - {identifier: prod-ap, kind: Cluster, metadata: {stage: production, region: ap}}
  - {identifier: prod-eu-1, kind: Cluster, metadata: {stage: production, region: eu}}
  - {identifier: prod-eu-2, kind: Cluster, metadata: {stage: production, region: eu}}
  - {identifier: prod-us, kind: Cluster, metadata: {stage: production, region: us}}

deployments:
  - name: Storefront
    slug: storefront
    metadata: {github/owner: acme, github/repo: shop}
    resourceSelector: resource.kind == "Cluster"
    jobAgentSelector: jobAgent.name == "helm"
    jobAgentConfig:
      releaseName: storefront
      valuesFiles: ["envs/{{ environment.name }}.yaml"]
      values:
        image: {tag: "{{ variables.imageTag or version.tag }}"}
        service: {region: "{{ resource.metadata.region }}"}
    variables:
      - {key: imageTag, default: ""}

policies:
  - name: guard-rails
    selector: environment.name == "production"
    overrides: {role: admin}
    rules:
      - planValidationOpa:
          name: two-replicas
          description: A single replica is unavailable while its node is replaced.
          file: policies/two_replicas.rego
