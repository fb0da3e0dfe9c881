# Jobs run as this ServiceAccount. Each namespace with targets needs it and its RoleBinding.
apiVersion: v1
kind: ServiceAccount
metadata: {name: captf-runner}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: captf-runner}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: captf-runner-role}
subjects: [{kind: ServiceAccount, name: captf-runner}]
