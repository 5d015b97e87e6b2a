# shellcheck shell=sh
# The keeper of an agent, which keeper.ts starts.
#
# $1 is the agent's folder. The agent's command is in the environment, so that a search for the
# agent's command line does not find the keeper. A line from the agent says that it is steady.
#
# The keeper gives up if another agent has locked the folder, and if agent.pid is gone: an agent has
# then exited on request, or the folder was deleted. It also does so if the new agent is asked to
# exit before it has a keeper: by a signal (130, 143), or through pgorbit (ASKED_TO_END in run.ts).

dir=$1 deaths=${PGORBIT_AGENT_DEATHS:-0}
eval "set -- $PGORBIT_AGENT_COMMAND"
unset PGORBIT_AGENT_COMMAND
vacant() { [ -e "$dir/agent.pid" ] && flock -n "$dir/." true; }
while read -r _; do deaths=0; done
while [ -e "$dir/agent.pid" ]; do
  case $deaths in 0) sleep 0.2;; 1) sleep 0.5;; 2) sleep 1;; 3) sleep 2;; 4) sleep 5;; *) sleep 10;; esac
  vacant || { sleep 1; vacant; } || exit
  deaths=$((deaths + 1))
  PGORBIT_AGENT_DEATHS=$deaths setsid "$@" </dev/null
  case $? in 0|10|130|143) exit;; esac
done
