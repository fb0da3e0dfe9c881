apiVersion: v1
kind: Secret
metadata:
  name: eu-1
  namespace: argocd
  labels:
    argocd.argoproj.io/secret-type: cluster
    stage: production
stringData:
  name: eu-1
  server: https://eu-1.example.com
