# A tag vVERSION builds the packages, installs and tests each one, and publishes those same files.
# Nothing is published unless every gate passes on the tagged commit, and every registry accepts its credentials.
# A manual run is a dry run: each job that publishes checks its files instead, and needs no secret.
#
# The project does not own all of these names: read docs/internals/releasing.md first.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  DRY_RUN: ${{ github.event_name != 'push' }}
  CENTRAL_HOST: ${{ vars.CENTRAL_HOST }}
  PYPI_HOST: ${{ vars.PYPI_HOST }}

jobs:
  # A trusted publisher is bound to one environment, so each environment needs a job.
  credentials:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    environment: ${{ github.event_name == 'push' && matrix.environment || 'dry-run' }}
    strategy:
      fail-fast: false
      matrix:
        environment: [release, release-python]
    permissions:
      contents: write
      id-token: write
      packages: write
    steps:
      - uses: actions/checkout@v5
      - if: env.DRY_RUN == 'false'
        run: .ci/credentials ${{ matrix.environment }}
        env:
          GH_TOKEN: ${{ github.token }}
      - if: env.DRY_RUN == 'true'
        run: 'echo "::notice::not run: credentials (a dry run has none)"'

  # A separate job, so that Maven's plugins do not get the permissions above.
  maven-credentials:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    environment: ${{ github.event_name == 'push' && 'release' || 'dry-run' }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
          server-id: central
          server-username: CENTRAL_USERNAME
          server-password: CENTRAL_PASSWORD
      - run: .ci/install-maven "$RUNNER_TEMP" >>"$GITHUB_PATH"
      - if: env.DRY_RUN == 'false'
        run: .ci/credentials maven
        env:
          CENTRAL_USERNAME: ${{ secrets.CENTRAL_USERNAME }}
          CENTRAL_PASSWORD: ${{ secrets.CENTRAL_PASSWORD }}
          MAVEN_GPG_KEY: ${{ secrets.MAVEN_GPG_KEY }}
          MAVEN_GPG_PASSPHRASE: ${{ secrets.MAVEN_GPG_PASSPHRASE }}

  # Runs every gate. The gate `packages` builds the files that are published.
  test:
    uses: ./.github/workflows/ci.yml
    with:
      release: true

  version:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    outputs:
      version: ${{ steps.version.outputs.version }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag and all packages have one version
        id: version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          echo "version=$version" >> "$GITHUB_OUTPUT"
          [ "$DRY_RUN" = true ] || [ "$GITHUB_REF_NAME" = "v$version" ]
          grep --line-regexp --fixed-strings "version = \"$version\"" sdk/python/pyproject.toml
          grep --line-regexp --fixed-strings "  <version>$version</version>" sdk/java/pom.xml
          grep --line-regexp --fixed-strings "const Version = \"$version\"" sdk/go/client.go
          grep --line-regexp --fixed-strings "version: $version" deploy/helm/evermind/Chart.yaml
          grep --line-regexp --fixed-strings "appVersion: $version" deploy/helm/evermind/Chart.yaml
          # Applications ignore the `replace` of an integration, and get the client that it requires.
          for file in sdk/go/integrations/*/go.mod; do
            grep "evermind.sh/evermind v$version\$" "$file"
          done

  # One job for each registry, so that a failed one can be run again alone.
  publish:
    name: publish (${{ matrix.to }})
    needs: [credentials, maven-credentials, test, version]
    runs-on: ubuntu-latest
    timeout-minutes: 20
    environment: ${{ github.event_name == 'push' && 'release' || 'dry-run' }}
    strategy:
      fail-fast: false
      matrix:
        to: [github, pypi, npm, image]
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    env:
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: packages
      - run: sha256sum --check --strict SHA256SUMS

      - if: matrix.to == 'github'
        uses: actions/download-artifact@v5
        with:
          name: release-record
      - if: matrix.to == 'github' && env.DRY_RUN == 'false'
        uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: SHA256SUMS
      - if: matrix.to == 'github' && env.DRY_RUN == 'false'
        run: |
          # An interrupted attempt leaves a draft. gh publishes the draft only after the last upload.
          case $(gh release view "$GITHUB_REF_NAME" --json isDraft --jq .isDraft) in
            false) exit ;;
            true) gh release delete "$GITHUB_REF_NAME" --yes ;;
          esac
          gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes ./*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}

      - if: matrix.to == 'pypi'
        run: mkdir dist && mv ./*.whl dist && pipx run twine==7.0.0 check --strict dist/*
      - if: matrix.to == 'pypi' && env.DRY_RUN == 'false'
        uses: pypa/gh-action-pypi-publish@release/v1
        with:
          skip-existing: true

      - if: matrix.to == 'npm'
        uses: actions/setup-node@v5
        with:
          node-version: 26
      # `evermind` comes last, because it depends on the others. Without --tag, npm refuses a version
      # below a previous owner's. Provenance needs a `repository`, which the server's packages lack.
      - if: matrix.to == 'npm'
        run: |
          for file in ./evermind-sh-*.tgz ./evermind-[0-9]*.tgz; do
            package=$(tar -xOzf "$file" package/package.json | jq -r '.name + "@" + .version')
            npm view "$package" version || npm publish --tag latest --provenance=false --dry-run="$DRY_RUN" "$file"
          done

      - if: matrix.to == 'image'
        run: skopeo copy --all "oci-archive:evermind-$VERSION.oci.tar" "dir:$RUNNER_TEMP/image"
      - if: matrix.to == 'image' && env.DRY_RUN == 'false'
        run: |
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          skopeo copy --all "oci-archive:evermind-$VERSION.oci.tar" \
            "docker://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/evermind:$VERSION"
        env:
          TOKEN: ${{ github.token }}

  # The rest is published from the tagged sources.
  python:
    name: publish (python client)
    needs: [credentials, maven-credentials, test, version]
    runs-on: ubuntu-latest
    timeout-minutes: 20
    environment: ${{ github.event_name == 'push' && 'release-python' || 'dry-run' }}
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - name: Make the README's links absolute, because PyPI does not resolve them
        run: sed -i "s|](\.\./\.\./|]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_SHA/|g" sdk/python/README.md
      - run: |
          pipx run build==1.6.1 --outdir dist sdk/python
          pipx run twine==7.0.0 check --strict dist/*
          unzip -l dist/*.whl '*/licenses/LICENSE-APACHE'
          unzip -l dist/*.whl '*/licenses/LICENSE-MIT'
          python3 -m venv "$RUNNER_TEMP/venv"
          "$RUNNER_TEMP/venv/bin/pip" install dist/*.whl
          "$RUNNER_TEMP/venv/bin/python" -c 'import evermind'
      - if: env.DRY_RUN == 'false'
        uses: pypa/gh-action-pypi-publish@release/v1
        with:
          skip-existing: true

  chart:
    name: publish (chart)
    # The chart names the image.
    needs: [version, publish]
    runs-on: ubuntu-latest
    timeout-minutes: 20
    environment: ${{ github.event_name == 'push' && 'release' || 'dry-run' }}
    permissions:
      contents: read
      packages: write
    env:
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: azure/setup-helm@v4
      - run: |
          image=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/evermind
          sed -i "s|^  repository: evermind\$|  repository: $image|" deploy/helm/evermind/values.yaml
          helm package deploy/helm/evermind
          helm lint --strict "evermind-$VERSION.tgz"
          helm template "evermind-$VERSION.tgz" --set existingSecret=evermind | grep --fixed-strings "$image:$VERSION"
      - if: env.DRY_RUN == 'false'
        run: |
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm push "evermind-$VERSION.tgz" "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"
        env:
          TOKEN: ${{ github.token }}

  maven:
    name: publish (maven)
    needs: [credentials, maven-credentials, test, version]
    runs-on: ubuntu-latest
    timeout-minutes: 45
    environment: ${{ github.event_name == 'push' && 'release' || 'dry-run' }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
          server-id: central
          server-username: CENTRAL_USERNAME
          server-password: CENTRAL_PASSWORD
      - run: .ci/install-maven "$RUNNER_TEMP" >>"$GITHUB_PATH"
      - if: env.DRY_RUN == 'true'
        run: sdk/java/tasks.sh release verify -Dgpg.skip
      - if: env.DRY_RUN == 'false'
        run: >-
          sdk/java/tasks.sh release deploy -DautoPublish -DignorePublishedComponents
          -Drepository.url="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
        env:
          CENTRAL_USERNAME: ${{ secrets.CENTRAL_USERNAME }}
          CENTRAL_PASSWORD: ${{ secrets.CENTRAL_PASSWORD }}
          MAVEN_GPG_KEY: ${{ secrets.MAVEN_GPG_KEY }}
          MAVEN_GPG_PASSPHRASE: ${{ secrets.MAVEN_GPG_PASSPHRASE }}

  go:
    name: publish (go)
    needs: [credentials, maven-credentials, test, version]
    runs-on: ubuntu-latest
    timeout-minutes: 20
    environment: ${{ github.event_name == 'push' && 'release' || 'dry-run' }}
    permissions:
      contents: write
    env:
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - name: Tag each module with its directory
        run: |
          tags=()
          [ "$DRY_RUN" = false ] || tags+=(--dry-run)
          for module in sdk/go sdk/go/integrations/*; do
            tags+=("HEAD:refs/tags/$module/v$VERSION")
          done
          git push --atomic origin "${tags[@]}"
      - name: Check that the module proxy serves them
        if: env.DRY_RUN == 'false'
        run: |
          for module in sdk/go sdk/go/integrations/*; do
            go mod download "$(go -C "$module" list -m)@$GITHUB_REF_NAME"
          done
