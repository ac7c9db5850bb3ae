# A tag vVERSION builds the packages, installs and tests each one, and publishes those same files.
# Nothing is published unless every part of CI passes on the tagged commit.
# A manual run stops before publishing.
#
# The project does not own all of these names: read "Names" in CONTRIBUTING.md first.
# Set up once: the environment `release`, with this workflow as a trusted publisher of `evermind-server` on
# PyPI, and the secret NPM_TOKEN for `evermind` and the scope @evermind-sh.
# For Maven Central and Go, see "Publishing" in sdk/README.md.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml
    with:
      release: true

  build:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    container:
      image: rust:1.95-bookworm
      # The smoke test needs namespaces and mounts.
      options: --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          # `claims` compares with the commits that were measured.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Check that the tag is the version
        if: github.event_name == 'push'
        run: |
          grep --line-regexp --fixed-strings "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          grep --line-regexp --fixed-strings "  <version>${GITHUB_REF_NAME#v}</version>" sdk/java/pom.xml
          grep --line-regexp --fixed-strings "const Version = \"${GITHUB_REF_NAME#v}\"" sdk/go/client.go
          # Applications ignore the `replace` of an integration, and get the client that it requires.
          for file in sdk/go/integrations/*/go.mod; do
            grep "evermind.sh/evermind $GITHUB_REF_NAME\$" "$file"
          done
      - run: cargo xtask claims
      - run: .ci/run packages
        env:
          EVERMIND_CI_CACHE: /var/cache/evermind-ci
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: /var/cache/evermind-ci/target-tests/packages
          if-no-files-found: error

  # One job for each registry, so that a failed one can be run again alone.
  publish:
    name: publish (${{ matrix.to }})
    if: github.event_name == 'push'
    needs: [test, build]
    runs-on: ubuntu-latest
    timeout-minutes: 20
    environment: release
    strategy:
      fail-fast: false
      matrix:
        to: [github, pypi, npm, image]
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: packages
      - run: sha256sum --check --strict SHA256SUMS

      - if: matrix.to == 'github'
        uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: SHA256SUMS
      - if: matrix.to == 'github'
        run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --generate-notes ./*
        env:
          GH_TOKEN: ${{ github.token }}

      - if: matrix.to == 'pypi'
        run: mkdir dist && mv ./*.whl dist
      - if: matrix.to == 'pypi'
        uses: pypa/gh-action-pypi-publish@release/v1
        with:
          skip-existing: true

      - if: matrix.to == 'npm'
        uses: actions/setup-node@v5
        with:
          node-version: 24
          registry-url: https://registry.npmjs.org
      # `evermind` comes last, because it depends on the others.
      - if: matrix.to == 'npm'
        run: |
          for file in ./evermind-sh-*.tgz ./evermind-[0-9]*.tgz; do
            package=$(tar -xOzf "$file" package/package.json | jq -r '.name + "@" + .version')
            npm view "$package" version || npm publish "$file"
          done
        env:
          NODE_AUTH_TOKEN: ${{ secrets.NPM_TOKEN }}

      - if: matrix.to == 'image'
        run: |
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          version=${GITHUB_REF_NAME#v}
          skopeo copy --all "oci-archive:evermind-$version.oci.tar" \
            "docker://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/evermind:$version"
        env:
          TOKEN: ${{ github.token }}

  # These two are published from the tagged sources.
  maven:
    name: publish (maven)
    if: github.event_name == 'push'
    needs: [test, build]
    runs-on: ubuntu-latest
    timeout-minutes: 45
    environment: release
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 17
          server-id: central
          server-username: CENTRAL_USERNAME
          server-password: CENTRAL_PASSWORD
      - run: sdk/java/tasks.sh release deploy -Drepository.url="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
        env:
          CENTRAL_USERNAME: ${{ secrets.CENTRAL_USERNAME }}
          CENTRAL_PASSWORD: ${{ secrets.CENTRAL_PASSWORD }}
          MAVEN_GPG_KEY: ${{ secrets.MAVEN_GPG_KEY }}
          MAVEN_GPG_PASSPHRASE: ${{ secrets.MAVEN_GPG_PASSPHRASE }}

  go:
    name: publish (go)
    if: github.event_name == 'push'
    needs: [test, build]
    runs-on: ubuntu-latest
    timeout-minutes: 20
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - name: Tag each module with its directory
        run: |
          tags=()
          for module in sdk/go sdk/go/integrations/*; do
            tags+=("HEAD:refs/tags/$module/$GITHUB_REF_NAME")
          done
          git push --atomic origin "${tags[@]}"
      - name: Check that the module proxy serves them
        run: |
          for module in sdk/go sdk/go/integrations/*; do
            go mod download "$(go -C "$module" list -m)@$GITHUB_REF_NAME"
          done
