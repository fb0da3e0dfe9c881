# `clusterctl move` copies your own Secrets only if they have this label.
apiVersion: v1
kind: Secret
metadata:
  name: cloud
  labels: {clusterctl.cluster.x-k8s.io/move: ""}
stringData: {zone: example.com}
---
apiVersion: v1
kind: Secret
metadata:
  name: demo-variables
  labels: {clusterctl.cluster.x-k8s.io/move: ""}
stringData: {admin_password: example-canary-password}
---
apiVersion: v1
kind: Secret
metadata:
  name: workers-bootstrap
  labels: {clusterctl.cluster.x-k8s.io/move: ""}
stringData: {value: example-canary-bootstrap}
---
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata: {name: demo}
spec:
  infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, kind: TerraformCluster, name: demo}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1alpha1
kind: TerraformCluster
metadata:
  name: demo
  labels: {cluster.x-k8s.io/cluster-name: demo}
spec:
  applyPolicy: Manual
  source: {image: registry.example.com/modules/cluster}
  identityRef: {name: cloud}
  variables: {network: 10.0.0.0/16, size: small}
  variablesFrom: [{secretRef: {name: demo-variables}}]
---
apiVersion: infrastructure.cluster.x-k8s.io/v1alpha1
kind: TerraformMachinePool
metadata:
  name: workers
  labels: {cluster.x-k8s.io/cluster-name: demo}
spec:
  source: {image: registry.example.com/modules/pool}
---
apiVersion: cluster.x-k8s.io/v1beta2
kind: MachinePool
metadata: {name: workers}
spec:
  clusterName: demo
  replicas: 3
  template:
    spec:
      clusterName: demo
      version: v1.36.2
      bootstrap: {dataSecretName: workers-bootstrap}
      infrastructureRef:
        {apiGroup: infrastructure.cluster.x-k8s.io, kind: TerraformMachinePool, name: workers}
