# shellcheck shell=bash
# Bash reads this before each command. The folder and the exported variables last from one to the
# next, as in one terminal.
set -e -o pipefail
unset PGORBIT_HOME
. /run/reader/state
trap '{ export -p; printf "cd %q\n" "$PWD"; } >/run/reader/state.$$; mv /run/reader/state{.$$,}' EXIT

# Repeats a command until it succeeds.
eventually() {
  local end=$((SECONDS + 240))
  until (eval "$1") >/run/reader/attempt 2>&1; do
    if ((SECONDS > end)); then
      cat /run/reader/attempt
      return 1
    fi
    sleep 1
  done
}

healthy() { eventually "pgorbit status --check $*"; }

# Prints the result of a query. The other arguments are those of `pgorbit uri`.
query() { psql -Atq -c "$1" "$(pgorbit uri "${@:2}")"; }

# Runs the command on standard input. If a scheduled job has locked the repository, the refusal says
# to try again. No other failure is repeated.
between_jobs() {
  local command output
  command=$(cat)
  until output=$(eval "$command" 2>&1); do
    echo "$output"
    [[ $output == *' is running (process '* ]] || return 1
    sleep 1
  done
  echo "$output"
}

# Repeats the command on standard input until it prints this text, and shows only that output.
until_printed() {
  eventually "output=\$($(cat)); echo \"\$output\"; [[ \$output == *'$1'* ]]"
  cat /run/reader/attempt
}

# Repeats the command on standard input until the status that it prints is that of a cluster at rest:
# nothing runs, the archive is not behind, and all members are at one LSN. Shows only that output.
at_rest() {
  eventually "output=\$($(cat)); echo \"\$output\"; is_at_rest \"\$output\""
  cat /run/reader/attempt
}

is_at_rest() {
  ! grep -qE '^Operation |Running:|behind by [^0]' <<<"$1" &&
    [ "$(grep -E ' (running|streaming) ' <<<"$1" | grep -oE ' [0-9A-F]+/[0-9A-F]+' | sort -u | wc -l)" = 1 ]
}

# Prints the ID of the newest DROP TABLE.
last_drop() { pgorbit undo ls 2>/dev/null | awk '/DROP TABLE/ && !seen++ { print $1 }'; }
