#!/bin/sh
# Runs a command as a container engine would, in the caller's network namespace. Needs root.
#   container.sh run ROOT UID [SOURCE:TARGET...] -- [NAME=VALUE...] COMMAND...
#   container.sh exec PID UID [NAME=VALUE...] COMMAND...
# With `run`, the command is process 1, and the only child of this process. ROOT is read-only, the
# host name is random, there are no cgroups, and /dev/shm has 64 MB.
set -eu
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
# Docker's defaults.
capabilities=-all,+chown,+dac_override,+fowner,+fsetid,+kill,+setgid,+setuid,+setpcap,+net_bind_service,+net_raw,+sys_chroot,+mknod,+audit_write,+setfcap
verb=$1 root=$2 uid=$3
shift 3
confined="setpriv --reuid $uid --regid $uid --clear-groups --bounding-set $capabilities env -i PATH=$PATH"

# shellcheck disable=SC2086 # $confined is a command with its arguments.
case $verb in
exec) exec nsenter --target "$root" --mount --pid --ipc --uts --net $confined "$@" ;;
run) exec unshare --mount --pid --ipc --uts --cgroup --fork sh "$0" inside "$root" "$uid" "$@" ;;
inside) [ $$ = 1 ] ;;
*) exit 2 ;;
esac

# Any folder serves as the mount point that holds none of the sources.
new=/sys
cut -c 1-8 /proc/sys/kernel/random/uuid >/proc/sys/kernel/hostname
mount --bind -o ro "$root" $new
! mountpoint -q "$root/usr" || mount --bind -o ro "$root/usr" $new/usr
mount -t proc proc $new/proc
mount -t tmpfs -o mode=1777,noexec tmpfs $new/tmp
mount -t tmpfs -o mode=755 tmpfs $new/run
mount -t tmpfs -o mode=755 tmpfs $new/dev
mkdir $new/dev/shm
mount -t tmpfs -o mode=1777,size=64m tmpfs $new/dev/shm
ln -s /proc/self/fd $new/dev/fd
bind() {
  if [ ! -e "$new$2" ]; then
    if [ -d "$1" ]; then mkdir "$new$2"; else touch "$new$2"; fi
  fi
  mount --bind "$1" "$new$2"
}
for device in null zero random urandom; do bind /dev/$device /dev/$device; done
while [ "$1" != -- ]; do
  bind "${1%:*}" "${1##*:}"
  shift
done
shift
cd $new
pivot_root . sys
cd /
umount --lazy /sys
exec $confined "$@"
