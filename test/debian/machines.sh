#!/bin/bash
# Three Debian 13 machines with systemd as process 1: db1.lab to db3.lab, at 10.84.0.1 to 10.84.0.3.
# They reach no other network, but have PostgreSQL 17 and libatomic1 in apt's cache. All of them
# have $LAB/shared at /mnt. This needs root, mmdebstrap and systemd-container.
#
#   image                    makes their common files in $IMAGE
#   create | destroy         the network and the machines, in the empty folder $LAB
#   boot N | halt N | cut N  `cut` kills the machine's processes
#   on N CODE                runs shell code in a login session of root
#   outside PROGRAM...       runs a program of this computer in their network
set -euo pipefail

cgroup() { echo "$(findmnt -nft cgroup2 -o TARGET)/$(basename "$LAB")-db$1"; }
init_of() { [ -e "$LAB/$1.pid" ] && pgrep -P "$(cat "$LAB/$1.pid")" -x systemd; }
within() { nsenter --net="$LAB/$1.net" "${@:2}"; }

image() {
  [ ! -e "$IMAGE" ] || return 0
  local mirror
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
  rm -rf --one-file-system "$IMAGE.new"
  mmdebstrap --variant=minbase --dpkgopt=force-unsafe-io --skip=cleanup/apt \
    --aptopt='APT::Install-Recommends false' \
    --include=systemd,systemd-sysv,dbus,libpam-systemd,iproute2,procps,man-db,curl,jq \
    --customize-hook='chroot "$1" apt-get install -y --download-only postgresql-17 libatomic1' \
    trixie "$IMAGE.new" "$mirror"
  mv "$IMAGE.new" "$IMAGE"
}

create() {
  mkdir -p "$LAB/shared"
  ln -s "$IMAGE" "$LAB/image"
  for n in switch 1 2 3; do
    touch "$LAB/$n.net"
    unshare --net="$LAB/$n.net" ip link set lo up
  done
  within switch ip -batch - <<<$'link add br0 up type bridge\naddr add 10.84.0.254/24 dev br0'
  for n in 1 2 3; do
    within switch ip link add "db$n" up master br0 type veth peer name eth0 netns "$LAB/$n.net"
    within $n ip -batch - <<<"addr add 10.84.0.$n/24 dev eth0"$'\nlink set eth0 up'
    local etc=$LAB/$n/upper/etc
    mkdir -p "$etc" "$LAB/$n"/{work,root}
    echo "db$n" >"$etc/hostname"
    : >"$etc/resolv.conf"
    tr -d - </proc/sys/kernel/random/uuid >"$etc/machine-id"
    { echo 127.0.0.1 localhost; for m in 1 2 3; do echo "10.84.0.$m db$m.lab db$m"; done; } >"$etc/hosts"
    boot $n
  done
}

# The machine's process on this computer, which has mounts of its own.
contain() {
  local own=$LAB/$1
  echo $$ | tee "$own.pid" >"$(cgroup "$1")/cgroup.procs"
  [ -e /sys/fs/cgroup/cgroup.procs ] || mount -t cgroup2 cgroup2 /sys/fs/cgroup
  mount -t tmpfs tmpfs /run
  mount -t overlay -o "lowerdir=$LAB/image,upperdir=$own/upper,workdir=$own/work" overlay "$own/root"
  exec systemd-nspawn --boot --directory="$own/root" --machine="db$1" --bind="$LAB/shared:/mnt" \
    --network-namespace-path="$own.net" --register=no --keep-unit --link-journal=no \
    --resolv-conf=off --console=read-only
}

boot() {
  mkdir -p "$(cgroup "$1")"
  setsid -f unshare --mount "$0" contain "$1" </dev/null &>"$LAB/$1.log"
  for _ in $(seq 600); do
    if on "$1" 'systemctl is-active multi-user.target' </dev/null &>/dev/null; then return; fi
    sleep 0.2
  done
  cat "$LAB/$1.log" >&2
  return 1
}

on() {
  local init
  init=$(init_of "$1") || { echo "db$1 is off" >&2; return 1; }
  # systemd passes on no sockets as standard streams, and expands variables in arguments.
  : | nsenter --all --target "$init" systemd-run --quiet --pipe --wait --collect --uid=root \
    -p PAMName=runuser-l -p WorkingDirectory=/root -E DEBIAN_FRONTEND=noninteractive \
    --expand-environment=no bash -c "$2" 2> >(cat >&2) | cat
}

await_end() {
  while grep -q 'populated 1' "$(cgroup "$1")/cgroup.events"; do sleep 0.1; done
  find "$(cgroup "$1")" -depth -type d -delete
  rm -f "$LAB/$1.pid"
}

halt() { kill -s RTMIN+4 "$(init_of "$1")"; await_end "$1"; }
cut() { echo 1 >"$(cgroup "$1")/cgroup.kill"; await_end "$1"; }
outside() { exec nsenter --net="$LAB/switch.net" "$@"; }

destroy() {
  [ -L "$LAB/image" ] || { echo "$LAB has no machines" >&2; return 1; }
  for n in 1 2 3; do [ ! -e "$(cgroup $n)" ] || cut $n; done
  for file in "$LAB"/*.net; do ! mountpoint -q "$file" || umount "$file"; done
  rm -rf --one-file-system "$LAB"
}

"$@"
