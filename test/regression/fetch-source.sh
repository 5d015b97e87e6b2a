#!/usr/bin/env bash
# fetch-source.sh DIR: unpacks the regression tests of Debian's source package of PostgreSQL 15 into
# DIR/src/test/regress. It uses the mirror that apt is set up for, and changes nothing outside DIR.
set -euo pipefail
mkdir -p "$1/lists/partial" "$1/none"
cd "$1"
codename=$(. /etc/os-release && echo "$VERSION_CODENAME")
apt-get indextargets --no-release-info --format 'deb-src $(REPO_URI) $(RELEASE) main' \
  "Release: $codename" 'Component: main' | grep '/debian/ ' | sort -u >sources.list
apt=(apt-get -qq -o "Dir::Etc::SourceList=$PWD/sources.list" -o "Dir::Etc::SourceParts=$PWD/none"
  -o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD/none" -o Acquire::Retries=3)
"${apt[@]}" update
"${apt[@]}" source --download-only postgresql-15
tar -xf postgresql-15_*.orig.tar.* --strip-components=1 --wildcards '*/src/test/regress'
