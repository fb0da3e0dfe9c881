image:
  # Required: where you pushed the result of `make image`.
  repository: ""
  # Default: the chart's appVersion. To pin a digest, write TAG@sha256:DIGEST.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

database:
  # The Secret with the URL of your PostgreSQL: postgresql://USER:PASSWORD@HOST/DATABASE.
  existingSecret: {name: foretell, key: database-url}
  # For a trial: one pod with its own database, and no Secrets. All data is lost with the pod.
  embedded: false

secretKey:
  # The Secret with the key for hashes of secret values, at least 32 bytes.
  existingSecret: {name: foretell, key: secret-key}

# The OpenID Connect provider at which people sign in. Needs env.FORETELL_PUBLIC_URL.
signIn:
  issuer: ""
  clientId: ""
  existingSecret: {name: foretell, key: client-secret}
  # The roles of groups, such as `- {group: sre, workspace: shop, role: admin}`.
  grants: []

# Settings that aren't secret, such as `FORETELL_PRIVATE_HOSTS: [argocd.internal]`.
env:
  FORETELL_LOG_FORMAT: json
  # Each step uses a database connection, and can run a helm with up to 1 GB of memory.
  FORETELL_WORKER_CONCURRENCY: 4
# Secrets with more variables, such as `- secretRef: {name: foretell-github}`.
envFrom: []

# Servers answer the API, and also compute plans.
server:
  # false installs neither servers nor workers.
  enabled: true
  replicas: 2
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 2Gi}

# Workers add capacity for plans.
worker:
  replicas: 2
  # Scale on the length of the queue, instead of `replicas`. Needs KEDA.
  autoscaling:
    enabled: false
    minReplicas: 1
    # More than 7 need more connections than PostgreSQL allows by default.
    maxReplicas: 7
    # One worker for this many running and waiting jobs.
    jobsPerWorker: 8
    # The Secret with KEDA's database URL. Default: database.existingSecret.
    existingSecret: {}
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 2Gi}

# The operator for TerraformPlans. It needs no server and no database. Install it once per cluster.
operator:
  enabled: false
  replicas: 2
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}
  # For an operator that you run outside the cluster: https://HOST:PORT. No Deployment is installed.
  webhookUrl: ""

service:
  type: ClusterIP
  port: 8080
  annotations: {}

ingress:
  enabled: false
  host: ""
  className: ""
  # The Secret with the certificate for `host`.
  tlsSecretName: ""
  annotations: {}

networkPolicy:
  enabled: true
  # The peers that can connect to the API, and to the workers' metrics. Empty allows all.
  from: []
  # Allows DNS, pods, and all addresses except those of the clouds' instance metadata services.
  egress:
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    - to:
        - namespaceSelector: {}
        - ipBlock: {cidr: 0.0.0.0/0, except: [169.254.0.0/16]}
        - ipBlock: {cidr: "::/0", except: ["fd00:ec2::254/128", "fd20:ce::254/128"]}

podDisruptionBudget:
  enabled: true
  # Counts for servers and workers separately.
  maxUnavailable: 1

# Needs the Prometheus Operator. Also adds a PodMonitor for the workers.
serviceMonitor:
  enabled: false
  # The Secret with a Foretell token of the role viewer.
  existingSecret: {name: foretell-metrics, key: token}
  interval: 30s
  labels: {}

# Foretell needs no permissions in its own cluster, so the account's token isn't mounted.
serviceAccount:
  annotations: {}

# Labels for all objects and pods.
commonLabels: {}

# The remaining values apply to all pods. The operator ignores tmpSizeLimit and the volumes.
podSecurityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
# The space for checkouts, charts and temporary files. A pod that exceeds it is evicted.
tmpSizeLimit: 10Gi
volumes: []
volumeMounts: []
podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
