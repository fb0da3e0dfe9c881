image: nginx:1.27
memoryLimit: 256Mi
