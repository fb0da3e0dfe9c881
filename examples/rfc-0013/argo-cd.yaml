# An Argo CD plan has two kinds of results: `cr` for the Application, and `manifest` for its objects.
# This template turns on pruning, which the live Application doesn't have yet. One rule reads both.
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
        metadata: {name: checkout}
        spec:
          project: default
          destination: {name: "{{ resource.name }}", namespace: checkout}
          source:
            repoURL: https://github.com/myorg/checkout.git
            path: chart
            targetRevision: "{{ version.tag }}"
          syncPolicy: {automated: {selfHeal: true, prune: true}}
environments:
  - {name: production}
resources:
  - {identifier: us-east-1}
deployments:
  - name: Checkout
policies:
  - name: safe-pruning
    overrides: {role: admin}
    rules:
      - planValidationOpa:
          name: prune-separately
          rego: |
            package pruning

            prunes(applications) if applications[_].spec.syncPolicy.automated.prune

            deny contains message if {
                prunes(input.cr.proposed)
                not prunes(input.cr.current)
                some change in input.manifest.changes
                change.action == "delete"
                message := sprintf("one change must not both turn on pruning and delete %s", [change.name])
            }
