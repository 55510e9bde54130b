# Builds and publishes a release when a tag such as v1.2.3 is pushed.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - name: Compare Cargo.toml with the tag and the repository
        run: |
          package=$(cargo metadata --locked --no-deps --format-version 1 | jq '.packages[] | select(.name == "rmq")')
          test "v$(jq -r .version <<<"$package")" = "$GITHUB_REF_NAME"
          test "$(jq -r .repository <<<"$package")" = "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"

  checks:
    needs: version
    uses: ./.github/workflows/ci.yml

  linux:
    needs: checks
    strategy:
      matrix:
        include:
          - { os: ubuntu-24.04, target: x86_64-unknown-linux-gnu }
          - { os: ubuntu-24.04-arm, target: aarch64-unknown-linux-gnu }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 180
    env:
      TARGET: ${{ matrix.target }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: ./.github/actions/rust
      - run: cargo install --locked cargo-about@0.9.3 --features cli && cargo install --locked cargo-deb@3.8.0
      - run: rustup component add llvm-tools
      - run: packaging/build
      - run: packaging/notices "$TARGET"
      - run: packaging/archive.sh "target/$TARGET/dist/rmq" "$TARGET" packages
      - run: cargo deb --no-build --no-strip --profile dist --target "$TARGET" --output packages/
      - run: packaging/check "$TARGET" packages/*
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: packages-${{ matrix.target }}
          path: packages/*
          if-no-files-found: error

  image:
    needs: linux
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: packages-*-linux-gnu
          path: packages
          merge-multiple: true
      # For commands that the Dockerfile runs in the image for the other processor.
      - uses: docker/setup-qemu-action@96fe6ef7f33517b61c61be40b68a1882f3264fb8 # v4.2.0
      - name: Build and check the images
        run: |
          docker buildx create --use
          for pair in amd64:x86_64 arm64:aarch64; do
            architecture=${pair%:*} target=${pair#*:}-unknown-linux-gnu
            mkdir -p "target/image/$architecture"
            tar -xzf packages/rmq-*-"$target".tar.gz --strip-components 1 -C "target/image/$architecture"
            for kind in debian minimal; do
              docker buildx build --platform "linux/$architecture" --target "$kind" --load --tag "rmq:$kind-$architecture" .
              packaging/check "$target" "rmq:$kind-$architecture"
            done
          done
          tests/packages/image rmq:debian-amd64
          tests/packages/image rmq:minimal-amd64 minimal
      # The builder takes all layers from its cache.
      - name: Push the images
        env:
          GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GITHUB_TOKEN"
          for pair in debian: minimal:-minimal; do
            kind=${pair%:*} suffix=${pair#*:}
            tags=(--tag "$image:${GITHUB_REF_NAME#v}$suffix")
            # A version such as 1.2.3-rc.1 is not the latest one.
            [[ $GITHUB_REF_NAME == *-* ]] || tags+=(--tag "$image:latest$suffix")
            docker buildx build --platform linux/amd64,linux/arm64 --target "$kind" --push "${tags[@]}" \
              --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
              --label "org.opencontainers.image.revision=$GITHUB_SHA" .
          done

  release:
    needs: image
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: packages-*-linux-gnu
          path: packages
          merge-multiple: true
      - uses: ./.github/actions/rust
      - name: Bill of materials
        run: |
          cargo install --locked cargo-cyclonedx@0.5.10
          cargo cyclonedx --format json --target all --override-filename sbom
          mv sbom.json "packages/rmq-${GITHUB_REF_NAME#v}.cdx.json"
      - name: Publish
        env:
          GH_TOKEN: ${{ secrets.GITHUB_TOKEN }}
        run: |
          sed "s|@REPOSITORY@|$GITHUB_SERVER_URL/$GITHUB_REPOSITORY|" packaging/install.sh > packages/install.sh
          (cd packages && sha256sum -- * > SHA256SUMS)
          prerelease=()
          [[ $GITHUB_REF_NAME != *-* ]] || prerelease=(--prerelease)
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "rmq ${GITHUB_REF_NAME#v}" \
            --generate-notes \
            "${prerelease[@]}" packages/*

  macos:
    needs: checks
    strategy:
      matrix:
        target: [aarch64-apple-darwin, x86_64-apple-darwin]
    runs-on: macos-15
    timeout-minutes: 90
    env:
      TARGET: ${{ matrix.target }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: ./.github/actions/rust
      - run: rustup target add "$TARGET"
      - run: cargo install --locked cargo-about@0.9.3 --features cli
      - run: cargo test --locked --lib
      - run: cargo build --locked --profile dist --target "$TARGET"
      - run: packaging/notices "$TARGET"
      - run: packaging/archive.sh "target/$TARGET/dist/rmq" "$TARGET" packages
      - run: packaging/check "$TARGET" packages/*
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: packages-${{ matrix.target }}
          path: packages/*
          if-no-files-found: error

  # Adds to the published release, so that a failure on macOS does not hold back the packages for Linux.
  release-macos:
    needs: [release, macos]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: packages-*-apple-darwin
          merge-multiple: true
      - env:
          GH_TOKEN: ${{ secrets.GITHUB_TOKEN }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release download "$GITHUB_REF_NAME" --pattern SHA256SUMS
          sed -i /-apple-darwin/d SHA256SUMS
          sha256sum -- *.tar.gz >> SHA256SUMS
          gh release upload "$GITHUB_REF_NAME" --clobber -- *.tar.gz SHA256SUMS

  windows:
    needs: checks
    runs-on: windows-2025
    timeout-minutes: 120
    defaults:
      run:
        shell: bash
    env:
      TARGET: x86_64-pc-windows-msvc
      # Without this, the binary needs the libraries of Visual C++.
      RUSTFLAGS: -Ctarget-feature=+crt-static
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: ./.github/actions/rust
      - run: cargo install --locked cargo-about@0.9.3 --features cli
      - run: cargo build --locked --profile dist --target "$TARGET"
      - run: tests/packages/first-lines "target/$TARGET/dist/rmq.exe"
      - run: packaging/notices "$TARGET"
      - run: packaging/archive.sh "target/$TARGET/dist/rmq.exe" "$TARGET" packages
      - run: packaging/check "$TARGET" packages/*
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: packages-${{ env.TARGET }}
          path: packages/*
          if-no-files-found: error

  # Waits for macOS, whatever its result, because both change the list of checksums.
  release-windows:
    needs: [release, windows, release-macos]
    if: ${{ !cancelled() && needs.release.result == 'success' && needs.windows.result == 'success' }}
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: packages-*-windows-msvc
          merge-multiple: true
      - env:
          GH_TOKEN: ${{ secrets.GITHUB_TOKEN }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release download "$GITHUB_REF_NAME" --pattern SHA256SUMS
          sed -i /-windows-msvc/d SHA256SUMS
          sha256sum -- *.tar.gz >> SHA256SUMS
          gh release upload "$GITHUB_REF_NAME" --clobber -- *.tar.gz SHA256SUMS
