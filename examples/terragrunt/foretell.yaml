discovery:
  stacks:
    enabled: true
    paths:
      live/prod/*: [prod]
