# 20 clusters in 4 environments. The chart runs the payment service where `role` is `payments`.
workspace: platform
jobAgents:
  - name: argo
    type: argo-cd
    config:
      serverUrl: https://argocd.example.com
      apiKey: {env: ARGOCD_TOKEN}
      template:
        apiVersion: argoproj.io/v1alpha1
        kind: Application
        metadata: {name: "{{ resource.name }}-payment"}
        spec:
          project: default
          destination: {name: "{{ resource.name }}", namespace: payment}
          source:
            repoURL: https://github.com/myorg/platform.git
            path: charts/payment
            targetRevision: "{{ version.tag }}"
            helm: {valuesObject: {role: "{{ resource.metadata.role }}"}}
environments:
  - {name: dev, resourceSelector: resource.metadata.stage == "dev"}
  - {name: qa, resourceSelector: resource.metadata.stage == "qa"}
  - {name: staging, resourceSelector: resource.metadata.stage == "staging"}
  - {name: production, resourceSelector: resource.metadata.stage == "production"}
resources:
  - {identifier: dev-1, metadata: {stage: dev, role: payments}}
  - {identifier: dev-2, metadata: {stage: dev, role: web}}
  - {identifier: dev-3, metadata: {stage: dev, role: web}}
  - {identifier: dev-4, metadata: {stage: dev, role: web}}
  - {identifier: dev-5, metadata: {stage: dev, role: web}}
  - {identifier: qa-1, metadata: {stage: qa, role: payments}}
  - {identifier: qa-2, metadata: {stage: qa, role: web}}
  - {identifier: qa-3, metadata: {stage: qa, role: web}}
  - {identifier: qa-4, metadata: {stage: qa, role: web}}
  - {identifier: qa-5, metadata: {stage: qa, role: web}}
  - {identifier: staging-1, metadata: {stage: staging, role: payments}}
  - {identifier: staging-2, metadata: {stage: staging, role: web}}
  - {identifier: staging-3, metadata: {stage: staging, role: web}}
  - {identifier: staging-4, metadata: {stage: staging, role: web}}
  - {identifier: staging-5, metadata: {stage: staging, role: web}}
  - {identifier: production-1, metadata: {stage: production, role: payments}}
  - {identifier: production-2, metadata: {stage: production, role: web}}
  - {identifier: production-3, metadata: {stage: production, role: web}}
  - {identifier: production-4, metadata: {stage: production, role: web}}
  - {identifier: production-5, metadata: {stage: production, role: web}}
deployments:
  - name: Payment
    metadata: {github/owner: myorg, github/repo: platform}
