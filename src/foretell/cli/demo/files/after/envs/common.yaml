image:
  tag: 1.9.0
