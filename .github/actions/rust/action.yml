name: Install Rust
description: Installs the one version of Rust that all workflows use, so that a new lint cannot fail a release.

runs:
  using: composite
  steps:
    - shell: bash
      env:
        VERSION: 1.100.1
      run: |
        rustup toolchain install "$VERSION" --profile minimal --component clippy,rustfmt
        rustup default "$VERSION"
