name: Packages

on:
  push:
    tags: ['v*']

permissions: {}

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          # This Node goes into the packages, so it has to have the latest security fixes.
          node-version: 26
          check-latest: true
          package-manager-cache: false
      - name: Compare the tag with the version
        run: |
          version=$(node -p 'require("./package.json").version')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but package.json has the version $version."
            exit 1
          fi
      - run: npm run package
        env:
          DEBEMAIL: ${{ vars.PACKAGE_MAINTAINER }}
      # The files are named after src/contract/release.ts, so this checks that version, too.
      - name: Install the .deb and run it
        run: |
          sudo dpkg --install packages/pgorbit_"${GITHUB_REF_NAME#v}"-1_*.deb
          pgorbit version
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: packages
          if-no-files-found: error

  # Only this job can write to the repository, and it runs no code from there or from npm.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
      - name: Attach the packages to the draft of a release
        run: |
          sha256sum pgorbit_* > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" pgorbit_* SHA256SUMS --draft --verify-tag \
            --title "pgorbit ${GITHUB_REF_NAME#v}" --notes 'CHANGELOG.md lists the changes.'
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
