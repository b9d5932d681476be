#!/bin/bash
# Sends each statement of FILE to the connection that its comment names. Each connection is a plain MySQL client.
# Usage: bash play.sh FILE 'mysql -h HOST -P 4000 -u root EMPTY_DATABASE' ['the same for server 2' ...]
[ $# -ge 2 ] || { sed -n 3p "$0" >&2; exit 2; }
pipes=$(mktemp -d) && trap 'rm -r "$pipes"' EXIT
trap '' PIPE
declare -A input output
statement='^/\* ([A-Za-z0-9_-]+)( on server ([0-9]+))?(, in the background)? \*/ ([^;]*;)'

answer() {  # prints what a client answers until it has echoed and run the mark
  local marked=
  while read -r -u "${output[$1]}" text; do
    [ "$text" = "DO 'mark'" ] && marked=yes
    [[ $text =~ ^(ERROR|Query\ OK|Empty\ set|[|]) ]] || continue
    [ -n "$marked" ] && return
    echo "    $text"
  done
  echo "the client of $1 has ended" >&2
  exit 1
}

while read -r line; do
  echo "${line%%  -- *}"
  if [[ $line =~ $statement ]]; then
    name=${BASH_REMATCH[1]} server=$((10#${BASH_REMATCH[3]:-1} + 1)) background=${BASH_REMATCH[4]} sql=${BASH_REMATCH[5]}
    if [ -z "${input[$name]}" ]; then
      mkfifo "$pipes/$name.in" "$pipes/$name.out"
      ${!server:-$2} --binary-mode --local-infile=0 --force --unbuffered --table -vv <"$pipes/$name.in" >"$pipes/$name.out" 2>&1 &
      exec {fd}>"$pipes/$name.in" && input[$name]=$fd
      exec {fd}<"$pipes/$name.out" && output[$name]=$fd
    fi
    echo "$sql DO 'mark';" >&"${input[$name]}"
    [ -n "$background" ] || answer "$name"
  elif [[ $line =~ ^--\ pause\ ([0-9]+)\ s ]]; then
    sleep "${BASH_REMATCH[1]}"
  elif [[ $line =~ ^--\ wait\ for\ ([A-Za-z0-9_-]+) ]]; then
    answer "${BASH_REMATCH[1]}"
  fi
done <"$1"
