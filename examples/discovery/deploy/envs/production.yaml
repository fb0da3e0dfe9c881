memoryLimit: 1Gi
