#!/usr/bin/env bash
# How many events of 100 bytes each fold processes in a second on one processor, with the limits of a gateway.
# usage: folds.sh [MODULE...]; needs a release build, or PROFILE=debug. Modules get the events of gateway/folds/examples
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
ursula=${CARGO_TARGET_DIR:-$root/target}/${PROFILE:-release}/ursula
events=$(mktemp)
trap 'rm -f "$events"' EXIT

# speed FOLD: of the events in the file; the median of five runs
speed() {
  local rates
  mapfile -t rates < <(for _ in 1 2 3 4 5; do
    "$ursula" fold test "$1" "$events" --output json | sed 's/.*"events_per_second":\([0-9]*\).*/\1/'
  done | sort -n)
  ((${#rates[@]} == 5))
  # The name of a module, or a built-in fold with its slashes.
  [[ -f $1 ]] && set -- "${1##*/}"
  printf '%-40s %9s (%s to %s)\n' "$1" "${rates[2]}" "${rates[0]}" "${rates[4]}"
}

awk 'BEGIN { for (i = 0; i < 100000; i++)
  printf "{\"id\":%05d,\"customer\":\"customer-%03d\",\"cents\":%04d,\"note\":\"a text of thirty-one characters\"}\n", i + 10000, i % 1000, 1000 + i % 9000 }' >"$events"
for fold in count 'count by /customer' 'latest by /customer' 'latest by /id' merge 'merge by /customer' 'sum /cents by /customer' 'text /note' "$@"; do
  speed "$fold"
done
awk 'BEGIN { for (i = 0; i < 100000; i++)
  printf "{\"type\":\"user\",\"key\":\"%03d\",\"value\":{\"name\":\"a name\",\"age\":%02d},\"headers\":{\"operation\":\"update\"}}\n", i % 1000, i % 90 + 10 }' >"$events"
speed state
# A Yjs document with one character after the other.
node -e '
const number = (n) => (n < 128 ? [n] : [(n & 127) | 128, ...number(n >>> 7)])
for (let clock = 0; clock < 100000; clock++) {
  const place = clock === 0 ? [4, 1, 4, 116, 101, 120, 116] : [132, 7, ...number(clock - 1)]
  const update = Buffer.from([1, 1, 7, ...number(clock), ...place, 1, 97, 0]).toString("base64")
  console.log(JSON.stringify({ update }))
}' >"$events"
speed yjs
