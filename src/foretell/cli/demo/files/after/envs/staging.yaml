settings:
  LOG_LEVEL: info
service:
  headless: true
