apiVersion: argoproj.io/v1alpha1
kind: ApplicationSet
metadata:
  name: web
  namespace: argocd
spec:
  generators:
    - clusters:
        selector:
          matchLabels:
            stage: production
  template:
    metadata:
      name: web-{{name}}
    spec:
      project: default
      source:
        repoURL: https://github.com/acme/fleet
        targetRevision: main
        path: apps/web
      destination:
        server: "{{server}}"
        namespace: shop
      syncPolicy:
        automated:
          prune: true
