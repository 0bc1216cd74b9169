name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        stage: [quick, cluster, hosts, simulation, external, node]
    uses: ./.github/workflows/stage.yml
    with:
      stage: ${{ matrix.stage }}

  image:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    strategy:
      matrix:
        file: [Dockerfile, Dockerfile.package]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - if: matrix.file == 'Dockerfile.package'
        run: npm ci && npm pack
      - run: docker build -f deploy/${{ matrix.file }} -t callboard .
      - name: Start a node, and publish a message
        run: |
          docker run --detach --name node --env CALLBOARD_INSECURE=true callboard
          docker exec node callboard health --wait 2min
          docker exec node callboard pub orders hello
      - if: failure()
        run: docker logs node
