namespace: production
resources:
  - ../../base
