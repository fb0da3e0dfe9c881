replicas: 3
portName: web
settings:
  LOG_LEVEL: warning
resources:
  requests: {cpu: 500m, memory: 512Mi}
  limits: {memory: 1Gi}
autoscaling:
  enabled: true
  maxReplicas: 12
