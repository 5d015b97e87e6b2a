#!/usr/bin/env bash
# Installs the last commit in each way that the README names, and starts the demo cluster from
# another folder. It needs the npm registry, so it is not a part of `npm test`.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
work=$(mktemp -d)
chmod 755 "$work"
export PGORBIT_HOME=$work/home
program=

clean_up() {
  if [ -n "$program" ]; then "$program" destroy --yes >/dev/null; fi
  rm -rf "$work"
}
trap clean_up EXIT

try() {
  echo "-- $1"
  program=$2
  "$program" up --json >"$work/up.json"
  node -e 'JSON.parse(require("fs").readFileSync(0, "utf8"))' <"$work/up.json"
  "$program" sql -c "select 'answer ' || 6 * 7" | grep 'answer 42'
  "$program" destroy --yes
  program=
}

install() { npm install --no-audit --no-fund --loglevel=error "$@"; }

mkdir "$work/elsewhere"
cd "$work/elsewhere"

git clone --quiet "$root" "$work/checkout"
try 'a checkout' "$work/checkout/bin/pgorbit"

(cd "$work/checkout" && npm pack --silent --pack-destination "$work")
install --global --prefix "$work/tarball" "$work"/pgorbit-*.tgz
try 'a tarball' "$work/tarball/bin/pgorbit"

install --global --install-links --prefix "$work/git" "git+file://$work/checkout"
try 'a git URL' "$work/git/bin/pgorbit"

echo 'pgorbit runs from a checkout, a tarball and a git URL.'
