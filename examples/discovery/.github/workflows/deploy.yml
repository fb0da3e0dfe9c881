name: Deploy
on:
  push:
    branches: [main]
jobs:
  deploy:
    runs-on: ubuntu-latest
    strategy:
      matrix:
        stage: [staging, production]
    steps:
      - uses: actions/checkout@v5
      - run: >-
          helm upgrade --install web charts/web -n shop
          -f deploy/common.yaml -f deploy/envs/${{ matrix.stage }}.yaml
