cache:
  installed: true
