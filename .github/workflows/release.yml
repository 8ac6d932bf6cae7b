# A tag such as v1.2.3 builds and tests a release for Linux on x86-64 and ARM, pushes its images to the registry of the
# repository's owner, and attaches its files to a release. The job that compiles can write nothing.
name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions: {}

concurrency: release-${{ github.ref }}

defaults:
  run:
    shell: bash

env:
  REGISTRY: ghcr.io

jobs:
  build:
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    # Programs that are built on Debian 12 need only the glibc that docs/start/install.md names, and run in the images.
    container: rust:1.100-bookworm
    timeout-minutes: 150
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          package-manager-cache: false
      - uses: azure/setup-helm@v5
        with:
          version: v4.2.0
      - name: Install tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install --yes --no-install-recommends clang lld wasi-libc libclang-rt-dev-wasm32 python3-venv bash-completion fish zsh
      - name: Build
        run: deploy/release --tag "$GITHUB_REF_NAME"
      - name: Test
        run: tests/release/run --release target/dist
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.architecture }}
          path: target/dist
          if-no-files-found: error
          retention-days: 7

  # The images contain the programs that were tested.
  images:
    needs: build
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: ${{ matrix.architecture }}
          path: target/dist
      - name: Unpack
        run: |
          mkdir target/archive prebuilt
          tar -xzf target/dist/ursula-*-linux-gnu.tar.gz -C target/archive --strip-components 1
          cp target/archive/bin/* target/archive/LICENSE* prebuilt
      - name: Test
        run: tests/release/image
      - name: Build and push
        env:
          ARCHITECTURE: ${{ matrix.architecture }}
          TOKEN: ${{ github.token }}
        run: |
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          for image in ursula ursula-gateway ursula-storage-node; do
            name=$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}/$image:${GITHUB_REF_NAME#v}-$ARCHITECTURE
            docker build --build-arg BINARIES=prebuilt --target "${image#ursula-}" --tag "$name" \
              --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
              --label "org.opencontainers.image.revision=$GITHUB_SHA" \
              --label "org.opencontainers.image.version=${GITHUB_REF_NAME#v}" .
            docker push "$name"
          done

  manifests:
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      packages: write
    steps:
      - name: Give both architectures one tag
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          for image in ursula ursula-gateway ursula-storage-node; do
            name=$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}/$image:${GITHUB_REF_NAME#v}
            docker buildx imagetools create --tag "$name" "$name-amd64" "$name-arm64"
          done

  release:
    needs: manifests
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: amd64
          path: files
      - uses: actions/download-artifact@v7
        with:
          name: arm64
          path: arm64
      # Only the archive depends on the architecture.
      - name: Attach the files
        working-directory: files
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          cp ../arm64/ursula-*-linux-gnu.tar.gz .
          grep 'linux-gnu\.tar\.gz$' ../arm64/SHA256SUMS >>SHA256SUMS
          sha256sum --check --strict SHA256SUMS
          documents=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Ursula ${GITHUB_REF_NAME#v}" \
            --notes "[Installation]($documents/docs/start/install.md), [changes]($documents/CHANGELOG.md)" ./*
