#!/bin/bash
# Runs a command with the Ceph and QEMU of Debian 13 first on the PATH. This needs root and mmdebstrap.
set -euo pipefail

root=$(mktemp -d /var/tmp/pgorbit-ceph.XXXXXX)
trap 'rm -rf --one-file-system "$root"' EXIT
# shellcheck disable=SC2016 # apt expands it.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
mmdebstrap --quiet --variant=extract --include=ceph-mon,ceph-osd,ceph-common,qemu-utils,qemu-block-extra \
  trixie "$root/debian" "$mirror"

# They find their plugins below /usr, so each program gets the /usr of that release.
mkdir "$root/bin"
for program in ceph ceph-conf rados rbd ceph-mon ceph-osd ceph-authtool monmaptool qemu-nbd qemu-img; do
  cat >"$root/bin/$program" <<END
#!/bin/sh
exec unshare --mount sh -c 'mount --bind $root/debian/usr /usr && exec /usr/bin/$program "\$@"' sh "\$@"
END
done
chmod 755 "$root" "$root/bin" "$root"/bin/*
export PATH=$root/bin:$PATH
ceph --version
qemu-nbd --version | sed -n 1p
"$@"
