name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"]

permissions:
  contents: read

jobs:
  tag:
    name: the tag agrees with VERSION
    runs-on: ubuntu-latest
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: |
          expected="v$(cat VERSION)"
          [ "$GITHUB_REF_NAME" = "$expected" ] || { echo "expected the tag $expected, got $GITHUB_REF_NAME"; exit 1; }

  checks:
    needs: tag
    uses: ./.github/workflows/ci.yml
    with:
      targets: >-
        ["fmt", "macos", "lint", "race-full", "vulnerabilities",
        "test-release-code", "test-release-verify", "test-release-fills", "test-release-site", "test-release-faults",
        "test-release-maintenance", "test-release-clusters", "test-release-xfs", "test-release-packages"]

  publish:
    name: publish the image, the chart and the files
    needs: checks
    runs-on: ubuntu-latest # it has podman and Helm
    timeout-minutes: 30
    permissions:
      contents: write # for the release and its files
      packages: write
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - name: Log in to the repository's registry
        env:
          TOKEN: ${{ secrets.GITHUB_TOKEN }}
        run: |
          podman login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
      # This runs the built binary before it pushes anything. The names of images must be in lower case.
      - run: make publish REGISTRY="ghcr.io/${GITHUB_REPOSITORY_OWNER,,}"
      # The release exists already if the tag was made with it, or if this job runs again.
      - name: Attach the binaries, the packages and their checksums to the release
        env:
          GH_TOKEN: ${{ secrets.GITHUB_TOKEN }}
          GH_REPO: ${{ github.repository }}
          IS_PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          if gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1; then
            gh release upload "$GITHUB_REF_NAME" dist/* --clobber
          else
            gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --prerelease="$IS_PRERELEASE" \
              --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
          fi
