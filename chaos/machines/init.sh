#!/bin/sh
# The first process of a machine, in its new namespaces:
#   init.sh FOLDER NAME DISK FIRST_PID HAS_CGROUP FOLDER_TO_KEEP...
set -eu
own=$1 name=$2 disk=$3 first_pid=$4 has_cgroup=$5
shift 5

echo "$name" >/proc/sys/kernel/hostname
mount --bind "$own/disk" "$disk"
mount --bind "$own/boot_id" /proc/sys/kernel/random/boot_id
for file in hosts resolv.conf machine-id; do
  [ ! -e "/etc/$file" ] || mount --bind "$own/$file" "/etc/$file"
done

# Inherited mounts of other machines and tests would keep their loop devices in use.
findmnt --list --noheadings --output TARGET | grep -E "^(/tmp|/run|${own%/*/*})/" | sort -r |
  while read -r point; do
    for kept; do case "$kept/" in "$point"/*) continue 2 ;; esac; done
    umount --lazy "$point" 2>/dev/null || true
  done

! mountpoint -q /sys/fs/cgroup || umount --lazy /sys/fs/cgroup
[ "$has_cgroup" = no ] || mount -t cgroup2 cgroup2 /sys/fs/cgroup

mount -t tmpfs -o mode=1777 tmpfs /dev/shm
mount -t tmpfs -o mode=755 tmpfs /run
mkdir /run/tmp
mount -t tmpfs -o mode=1777 tmpfs /run/tmp
for kept; do
  case $kept in /tmp/*) mkdir -p "/run$kept" && mount --bind "$kept" "/run$kept" ;; esac
done
mount --move /run/tmp /tmp
rmdir /run/tmp

echo "$first_pid" >/proc/sys/kernel/ns_last_pid
echo ready
# The kernel reaps the children of a process that ignores SIGCHLD.
exec env --ignore-signal=CHLD sleep infinity >/dev/null 2>&1
