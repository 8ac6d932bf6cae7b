# shellcheck shell=bash
# The engine and helpers of all forms, which source this file in their own network and mount namespaces. `run` sets WORK,
# LOGS, SUITE, CACHE, GARAGE and NO_ENGINE.
set -euo pipefail
cd "$WORK/tree"
mkdir "$WORK/bin"
# Another program in PATH may be called docker.
ln -s /usr/bin/docker "$WORK/bin/docker"
export PATH=$WORK/bin:$PATH:/usr/sbin:/sbin DOCKER_HOST=unix://$WORK/docker.sock DOCKER_BUILDKIT=1 DOCKER_CONFIG=$WORK
export COMPOSE_DOCKER_CLI_BUILD=1 URSULA_BINARIES=prebuilt COMPOSE_FILE=compose.yaml:tests/compose/official.yaml
url=https://127.0.0.1:4437
title=containers passed=0 load=

end() {
  status=$?
  trap - EXIT
  set +e
  # Processes that wait for a frozen disk would never end.
  fsfreeze --unfreeze "$WORK/slow" 2>/dev/null
  ((status == 0)) || docker-compose logs --no-color --timestamps >"$LOGS/containers.log" 2>&1
  [ -z "$load" ] || kill "$load" 2>/dev/null
  docker-compose down --volumes --timeout 3 >/dev/null 2>&1
  kill "$engine" && wait "$engine" 2>/dev/null
  case $status in
    0) echo "$title: $passed passed, 0 failed" ;;
    "$NO_ENGINE") echo "$title: left out, no engine can start here; logs are in $LOGS" ;;
    *) echo "$title: $passed passed, 1 failed; logs are in $LOGS" ;;
  esac
  exit "$status"
}

engine() {
  ip link set lo up
  # Mounts are visible only in this namespace.
  mount --make-rprivate /
  dockerd --data-root "$WORK/data" --exec-root "$WORK/exec" --pidfile "$WORK/pid" --host "$DOCKER_HOST" >"$LOGS/dockerd.log" 2>&1 &
  engine=$!
  trap end EXIT
  trap 'exit 1' INT TERM
  eventually 30 docker version || { tail -n 20 "$LOGS/dockerd.log" >&2; exit "$NO_ENGINE"; }
}

# eventually SECONDS COMMAND ...: repeats a command until it succeeds. After a timeout prints its last output.
eventually() {
  local until=$((SECONDS + $1)) said
  shift
  until said=$("$@" 2>&1); do
    ((SECONDS < until)) || { printf '%s\n' "$said" >&2; return 1; }
    sleep 0.5
  done
}

# check WHAT COMMAND ...: counts successes, and exits at the first failure.
check() {
  local what=$1
  shift
  if "$@" >"$WORK/said" 2>&1; then
    passed=$((passed + 1))
    printf 'ok   %4s s  %s\n' "$SECONDS" "$what"
  else
    printf 'FAIL %4s s  %s\n' "$SECONDS" "$what" >&2
    tail -n 40 "$WORK/said" >&2
    exit 1
  fi
}

# Runs the commands of docs/operate/compose.md for a new cluster unchanged, and gives later commands the certificate and the token.
credentials() {
  local section said
  section=$(sed -n '/^docker compose up/,/^## /p' docs/operate/compose.md | sed 's/docker compose/docker-compose/')
  # Sets TOKEN.
  eval "$(grep -E '^(docker-compose run|TOKEN=)' <<<"$section")"
  said=$(grep '^curl .* -X PUT' <<<"$section") && said=$(bash -c "TOKEN=$TOKEN; ${said/curl/curl -q -s -i}") || return 1
  grep -E '^HTTP/2 20[01]' <<<"$said" || { printf '%s\n' "$said"; return 1; }
  said=$(grep '^curl .* -N' <<<"$section") && said=$(timeout 2 bash -c "TOKEN=$TOKEN; ${said/curl/curl -q -s}" || true)
  [[ $said == *data:first\ event* ]] || { printf '%s\n' "$said"; return 1; }
  printf 'cacert = "%s"\nheader = "Authorization: Bearer %s"\n' "$PWD/ca.pem" "$TOKEN" >"$WORK/.curlrc"
  export CURL_HOME=$WORK TOKEN URSULA_TOKEN=$TOKEN URSULA_CA=$PWD/ca.pem NODE_EXTRA_CA_CERTS=$PWD/ca.pem
}

# Commands that are not checks.
compose() { docker-compose "$@" >"$WORK/said" 2>&1 || { cat "$WORK/said" >&2 && return 1; }; }

# docker-compose takes a second for each query, so the engine is asked for its labels.
containers() {
  docker ps --all --filter label=com.docker.compose.project=ursula --filter label=com.docker.compose.oneoff=False "$@"
}
container() { containers --quiet --filter label=com.docker.compose.service="$1"; }
address() { docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "$(container "$1")"; }
healthy() { [ "$(docker inspect --format '{{.State.Health.Status}}' "$(container "$1")")" = healthy ]; }
all_healthy() {
  local all
  all=$(containers --format '{{.Label "com.docker.compose.service"}}: {{.Status}}')
  [ -n "$all" ] && ! grep -vE '\(healthy\)$|: Exited \(0\)' <<<"$all"
}

# The load balancer uses the container, so that the next one may stop.
in_service() {
  healthy "$1" && tests/compose/ask query "min(haproxy_server_status{server=\"$1\",state=\"UP\"}) == 1"
}
stopped_well() { [ "$(docker inspect --format '{{.State.ExitCode}}' "$(container "$1")")" = 0 ]; }

start_load() {
  tests/compose/load "$url" "load-$SECONDS" >"$LOGS/load.log" 2>&1 &
  load=$!
  sleep 2
}

# Fails if an append failed or was lost, or the reader missed something.
end_load() {
  kill -TERM "$load"
  local status=0
  wait "$load" || status=$?
  load=
  cat "$LOGS/load.log"
  return "$status"
}
