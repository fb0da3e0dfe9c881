image: nginx:1.28
