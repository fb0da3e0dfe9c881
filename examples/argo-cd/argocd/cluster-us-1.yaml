apiVersion: v1
kind: Secret
metadata:
  name: us-1
  namespace: argocd
  labels:
    argocd.argoproj.io/secret-type: cluster
    stage: production
stringData:
  name: us-1
  server: https://us-1.example.com
