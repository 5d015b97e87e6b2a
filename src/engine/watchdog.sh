# shellcheck shell=bash
# The watchdog of a primary, which watchdog.ts starts. It runs in Bash and in BusyBox's ash. A shell
# whose `read` has no timeout, such as dash, exits at once with status 2.
#
# $1 and $2 are the postmaster's process ID and start time, $3 is the deadline, and $4 is how long
# the server stays suspended before it is killed. Each line `<DEADLINE>` replaces the deadline; the
# brackets reveal a line that a timeout has cut. Times are hundredths of a second since the boot,
# so a line that is read late extends nothing.
#
# Parents are stopped before their children are looked for, and killed after them. A stopped parent
# can't reap a child, whose process ID is therefore not reused in the meantime. A quick first pass
# stops the backends, and the later ones find all descendants, whatever their names.
#
# Descriptor 3 never has input. Bash waits on it, so that it needs neither fork(2) nor a program.

server=$1 started=$2 deadline=$3 limit=$4 agent=runs
trap '' PIPE HUP
set -f
echo | read -r -t 9.5 line || exit 2
[ "$BASH_VERSION" ] && eval 'command exec 3<> <(:)'
clock() { read -r now line </proc/uptime; now=$((${now%.*} * 100 + 1${now#*.} - 100)); }
rest() { read -r -t "$1" line <&3; [ $? -gt 128 ] || sleep "$1"; }
take() { case $line in '<'*'>') line=${line#?}; deadline=${line%?};; esac; }
look() {
  stat=
  read -r -d '' stat <"/proc/$1/stat"
  # shellcheck disable=SC2086 # The fields are split.
  set -- ${stat##*) }
  state=$1 parent=$2 since=${20}
}
lives() { look "$server"; [ "$since" = "$started" ] && [ "$state" != Z ]; }
stop_all() {
  lives && kill -STOP "$server" || exit 0
  set +f; set -- /proc/[0-9]*/stat; set -f
  for file; do
    read -r pid name state parent line <"$file" || continue
    case "$name $parent" in "(postgres) $server") kill -STOP "$pid";; esac
  done
  all=" $server " before=
  while [ "$all" != "$before" ]; do
    before=$all
    set +f; set -- /proc/[0-9]*; set -f
    for pid; do
      pid=${pid#/proc/}
      case $all in *" $pid "*) continue;; esac
      look "$pid"
      case $all in *" $parent "*) kill -STOP "$pid"; all=" $pid$all";; esac
    done
  done
}
while lives; do
  clock
  left=$((deadline - now))
  if [ $left -le 0 ]; then
    # shellcheck disable=SC2015 # It breaks if either test fails.
    [ "$agent" ] && read -t 0 || break
    left=1
  fi
  [ $left -ge 100 ] && pause=1 || pause=0.$((left / 10))$((left % 10))
  if [ -z "$agent" ]; then rest "$pause"
  elif read -r -t "$pause" line; then
    take
  elif read -t 0; then
    if read -r line; then take; else agent=; fi
  fi
done
lives || exit 0
echo
stop_all
deadline=$((now + limit))
while rest 0.5; lives; do
  clock
  # shellcheck disable=SC2086 # $all is a list.
  if [ $now -ge $deadline ]; then stop_all; kill -KILL $all; exit 0; fi
  [ "$state" = T ] || stop_all
done
exit 0
