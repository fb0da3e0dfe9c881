image:
  tag: 1.8.2
