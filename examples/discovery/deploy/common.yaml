memoryLimit: 512Mi
