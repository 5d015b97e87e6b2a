#!/bin/bash
# Runs a command with the PgBouncer of Debian 13 first on the PATH. This needs root and mmdebstrap.
set -euo pipefail

root=$(mktemp -d /var/tmp/pgorbit-pgbouncer.XXXXXX)
trap 'rm -rf --one-file-system "$root"' EXIT
# shellcheck disable=SC2016 # apt expands it.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
mmdebstrap --quiet --variant=extract --include=pgbouncer trixie "$root/debian" "$mirror"

# It runs on this machine with the libraries of that release.
libraries=$(echo "$root"/debian/usr/lib/*-linux-gnu)
mkdir "$root/bin"
cat >"$root/bin/pgbouncer" <<END
#!/bin/sh
exec $(echo "$libraries"/ld-linux*.so.*) --library-path $libraries $root/debian/usr/sbin/pgbouncer "\$@"
END
chmod 755 "$root" "$root/bin" "$root/bin/pgbouncer"
export PATH=$root/bin:$PATH
pgbouncer --version
"$@"
