image:
  repository: registry.example.com/storefront
  tag: latest
replicas: 1
portName: http
settings: {}
resources:
  requests: {cpu: 100m, memory: 128Mi}
  limits: {memory: 256Mi}
autoscaling:
  enabled: false
  minReplicas: 1
  maxReplicas: 10
  targetCPUUtilizationPercentage: 70
service:
  region: none
  headless: false
