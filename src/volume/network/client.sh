# shellcheck shell=sh
# The NBD client of an attachment: nbdfuse shows the export as a file, and a loop device makes that
# a disk.
#
# The client never reconnects. The storage host may have lost writes that were not flushed, and a
# later flush would not report that.
#
# A process that waits for the disk can't be killed, not even an agent. Therefore the script, not
# the agent, ends the client when the storage host stays silent. All such waits then end with EIO.
#
# The script has its own mount namespace. If nbdfuse were the last process of a container, the
# kernel would otherwise unmount the disk on its behalf, and wait for nbdfuse forever. The
# namespace also lets nbdfuse find this export's key in /etc/pki, the only place where Debian 12's
# version looks.
#
# Arguments: the attachment's folder, the export's URI, and mounts to let go of. In place of the URI,
# `json:…` describes a disk, which the script's own qemu-nbd serves. After 3 seconds without an
# answer (SILENT_S in attachment.ts), the script creates the file `silent`.

cd "$1" || exit
uri=$2
shift 2
echo $$ >pid
end() { [ -e why ] || echo "$1" >why; kill -KILL 0; }
{ echo -900 >/proc/self/oom_score_adj; [ $# = 0 ] || umount --lazy --no-canonicalize "$@"; } 2>/dev/null
# Waits until the last program has written its process ID to the file.
await() {
  until [ -s "$1" ]; do
    kill -0 $! 2>/dev/null || end 'the connection failed'
    sleep 0.005
  done
}
case $uri in
json:*)
  qemu-nbd --socket="/proc/$$/cwd/private/nbd" --pid-file=private/pid --discard=unmap "$uri" &
  await private/pid
  nbdfuse --connections 1 --pidfile ready fuse/disk --unix private/nbd &
  await ready
  ;;
*)
  hidden=/etc
  [ ! -d /etc/pki ] || hidden=/etc/pki
  mount --bind ".$hidden" $hidden || end 'the key could not be mounted'
  nbdfuse --connections 1 --pidfile ready fuse/disk "$uri" &
  await ready
  umount --lazy $hidden
  ;;
esac
device=$(losetup --find --show --direct-io=on fuse/disk) || end 'there is no loop device'
# The kernel frees the device when both this script and the mount have closed it.
exec 9<"$device"
losetup --detach "$device"
echo "$device" >device.new && mv device.new device

quiet=0 stuck=0 before=
trap quiet=0 USR1
(
  while dd if=fuse/disk of=/dev/null bs=4096 count=1 iflag=direct status=none && kill -USR1 $$; do
    sleep 0.5
  done
  end 'the connection has ended'
) &
while :; do
  sleep 1
  # The probe may wait behind other requests, whose completion also shows that the host answers.
  read -r reads _ _ _ writes _ _ _ waiting _ <"/sys/block/${device#/dev/}/stat"
  [ "$reads $writes" = "$before" ] || quiet=0 stuck=0
  # An overlay answers the probe by itself, also while other requests wait for Ceph.
  case $waiting$uri in [1-9]*json:*) stuck=$((stuck + 1)) ;; *) stuck=0 ;; esac
  before="$reads $writes"
  read -r timeout <patience
  [ $quiet -lt "$timeout" ] || end "it has not answered for $quiet s"
  [ $stuck -le "$timeout" ] || end "it has not answered for $timeout s"
  if [ $quiet -ge 3 ]; then : >silent; elif [ -e silent ]; then rm silent; fi
  quiet=$((quiet + 1))
done
