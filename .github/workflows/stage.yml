name: Stage

on:
  workflow_call:
    inputs:
      stage:
        description: A stage of .ci/run
        type: string
        required: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: ${{ inputs.stage == 'slow' && 180 || 45 }}
    container:
      # .ci/run installs packages of Debian 12. The tests that kill nodes need an init process to reap their children.
      image: node:26-bookworm
      # test:hosts creates namespaces and loop devices.
      options: --init --privileged --volume /dev:/dev
    env:
      # With these variables, .ci/run fails instead of skipping tests.
      REQUIRE_AIOQUIC: "1"
      REQUIRE_HELM: "1"
      REQUIRE_HOSTS: "1"
      REQUIRE_RABBITMQ: "1"
      REQUIRE_WEED: "1"
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests run earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ inputs.stage }}
