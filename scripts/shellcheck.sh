#!/bin/sh
# Checks every *.sh, and every other file that begins with the #! line of a shell.
if ! command -v shellcheck >/dev/null; then
  echo 'Skipped the shell scripts, because ShellCheck is missing: apt-get install shellcheck' >&2
  exit 0
fi
set -e
named=$(git ls-files --cached --others --exclude-standard '*.sh')
others=$(git grep --untracked -nE '^#!.*[/ ](ba)?sh$' -- ':!*.sh' | sed -n 's/:1:#!.*//p')
# SC1091: scripts read files of the machine. SC2016: they print `commands`, and pass on $variables.
echo "$named $others" | xargs shellcheck --exclude=SC1091,SC2016
