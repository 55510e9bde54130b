# Runs the slow checks every night.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  parts:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - id: list
        run: echo "names=$(.ci/full --list | jq -cRn '[inputs]')" >>"$GITHUB_OUTPUT"

  # One job for each part, because a job may take at most six hours.
  full:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    env:
      # The folder that rust-cache keeps.
      CARGO_TARGET_DIR: ${{ github.workspace }}/target
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # The part `packages` needs the history.
          fetch-depth: 0
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/tools
      - uses: Swatinem/rust-cache@6323deb102c322ba6fcbdcafc7e3dddab59af2b6 # v2.9.2
      # Tests run servers in user namespaces, which Ubuntu restricts.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      # The parts for other systems take their toolchain from conda-forge.
      - name: Install micromamba
        if: contains(fromJSON('["arm", "macos", "windows"]'), matrix.part)
        run: conda create -y -q -p "$RUNNER_TEMP/mamba" --override-channels -c conda-forge micromamba && sudo ln -s "$RUNNER_TEMP/mamba/bin/micromamba" /usr/local/bin/
      - run: .ci/full ${{ matrix.part }}
