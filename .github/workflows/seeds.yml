# Simulates new seeds every night. The log names each seed that fails; `just simulate` repeats it at the same commit.
name: seeds

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  RUSTUP_TOOLCHAIN: "1.100"

jobs:
  simulate:
    strategy:
      fail-fast: false
      matrix:
        flags:
          - --count 1000
          - --count 300 --scenario formation
          - --count 50 --accident lagging-follower --load features,times
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Simulate
        run: >-
          cargo run --locked --config .config/simulate.toml --package ursula-simulation --bin ursula-simulate --
          --jobs "$(nproc)" --seed "$(date +%s)" ${{ matrix.flags }}
