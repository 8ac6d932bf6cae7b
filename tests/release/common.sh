# shellcheck shell=bash
# What the tests of a release share: the commands of docs/start/install.md, and reporting. They source it in the root of the repository.
set -euo pipefail
page=$PWD/docs/start/install.md

fail() { printf '%s\n' "$*" >&2; exit 1; }

# block HEADING [NUMBER]: prints a block of commands of the page, by default the first of its section.
block() {
  awk -v heading="## $1" -v number="${2:-1}" '
    /^```/ { inside = !inside; count += inside; next }
    !inside && /^## / { section = $0; count = 0 }
    inside && section == heading && count == number { print; found = 1 }
    END { if (!found) print "echo no such block in the page >&2; false" }' "$page"
}

# check WHAT COMMAND ...: exits at the first failure. Every failed step of a function fails it, which a test with `if` would prevent.
check() {
  local what=$1 said status
  shift
  set +e
  said=$(set -e; "$@" 2>&1)
  status=$?
  set -e
  ((status == 0)) || fail "FAIL $what"$'\n'"$(tail -n 40 <<<"$said")"
  echo "ok   $what"
}

# contains TEXT PART
contains() { [[ $1 == *"$2"* ]] || fail "expected $2 in: $1"; }

# refused MESSAGE COMMAND ...
refused() {
  local said
  ! said=$("${@:2}" 2>&1) || fail "should fail: ${*:2}"
  contains "$said" "$1"
}

# eventually SECONDS COMMAND ...: repeats a command until it succeeds.
eventually() {
  local until=$((SECONDS + $1))
  until "${@:2}"; do
    ((SECONDS < until)) || fail "timeout: ${*:2}"
    sleep 0.1
  done
}

# try_fold COMMAND ...: runs the example of the page in the bash that the command starts, with the engine that is installed there.
try_fold() {
  local said
  said=$("$@" bash -euo pipefail -c "$(block 'Trying it' 2)" 2>&1) || fail "$said"
  contains "$said" '{"ann":1000,"bob":300,'
  [[ $said != *warning* && $said != *'building the engine'* ]] || fail "$said"
}

# offline COMMAND ...: with only loopback, where that is allowed.
offline() {
  if unshare --net true 2>/dev/null; then
    PATH=$PATH:/usr/sbin:/sbin unshare --net sh -c 'ip link set lo up && exec "$@"' sh "$@"
  else
    "$@"
  fi
}
