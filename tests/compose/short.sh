# shellcheck shell=bash
# The life of the cluster of compose.yaml. Sourced by all forms.

built() {
  docker-compose build storage-node-1 gateway-1 secrets-init && docker-compose config --quiet
}

# No image runs as root, or is larger than its base and its program.
modest() {
  local image base size
  base=$(docker inspect --format '{{.Size}}' debian:bookworm-slim)
  for image in ursula-gateway ursula-storage-node ursula; do
    [ "$(docker inspect --format '{{.Config.User}} {{.Config.StopSignal}}' "$image:local")" = "4437:4437 SIGTERM" ] || return 1
    size=$(($(docker inspect --format '{{.Size}}' "$image:local") - base))
    echo "$image: $size bytes larger than its base"
    ((size < $(stat --printf '%s' "prebuilt/${image}") + 100000)) || return 1
  done
}

# refuses IMAGE FLAG ...: without settings the image does not serve, and names the flags that permit it.
refuses() {
  local said flag
  ! said=$(timeout 30 docker run --rm --network none "$1:local" 2>&1) || return 1
  for flag in "${@:2}"; do
    [[ $said == *"$flag"* ]] || { printf '%s does not name %s:\n%s\n' "$1" "$flag" "$said"; return 1; }
  done
}

closed_by_default() {
  refuses ursula-gateway --without-tokens --without-tls && refuses ursula --without-tokens --without-tls &&
    refuses ursula-storage-node --without-tls &&
    [ "$(docker run --rm --network none --entrypoint stat ursula:local --format %a /var/lib/ursula)" = 700 ]
}

promtool() {
  docker run --rm --interactive --volume "$PWD/compose/prometheus:/etc/prometheus:ro" --volume ursula_secrets:/etc/ursula:ro \
    --entrypoint promtool \
    "$(. ./.env && echo "$PROMETHEUS_IMAGE")" "$@"
}

rules_are_right() {
  tests/compose/runbook && promtool check config /etc/prometheus/prometheus.yml && promtool test rules /etc/prometheus/alerts_test.yml
}

up() {
  docker-compose up --detach && eventually 30 all_healthy
}

# Runs the commands of a section of the README with https, and checks the status of each response.
readme() {
  local section lines line said
  section=$(sed -n '/^## Try it/,/^## Three uses/p' README.md | sed 's|http://|https://|')
  mapfile -t lines < <(grep '^curl' <<<"$section" | grep -v '^curl -N')
  ((${#lines[@]} >= 5)) || { echo "the section has fewer commands than expected"; return 1; }
  for line in "${lines[@]}"; do
    said=$(bash -c "${line/curl/curl -s -i}") || return 1
    grep -qE '^HTTP/2 20[014]' <<<"$said" || { printf '%s\n%s\n' "$line" "$said"; return 1; }
  done
  line=$(grep '^curl -N' <<<"$section")
  said=$(timeout 2 bash -c "$line" || true)
  [[ $said == *data:*"I see a bear"*"back away"* ]] || { printf '%s\n%s\n' "$line" "$said"; return 1; }
}

location() {
  curl -si -X PUT "$url/v1/stream/somewhere" -H 'Content-Type: text/plain' -H 'Host: elsewhere' | tr -d '\r' |
    grep -ix "location: $url/v1/stream/somewhere"
}

# Clients that use http learn what is wrong. Metrics need the secret of operators.
refusals() {
  curl -q -s "${url/https/http}/health" | grep 'https://' &&
    [ "$(curl -q -s -o /dev/null -w '%{http_code}' --cacert ca.pem "$url/v1/stream/hello")" = 401 ] &&
    [ "$(curl -q -s -o /dev/null -w '%{http_code}' "http://$(address gateway-1):4436/metrics")" = 401 ] &&
    [ "$(curl -q -s -o /dev/null -w '%{http_code}' "http://$(address storage-node-1):4439/metrics")" = 401 ]
}

metrics_are_tidy() {
  local service secret
  secret=$(docker exec "$(container gateway-1)" cat /etc/ursula/operations-token)
  for service in gateway-1:4436 storage-node-1:4439; do
    curl -q -s -H "Authorization: Bearer $secret" "http://$(address "${service%:*}"):${service#*:}/metrics" | promtool check metrics || return 1
  done
}

secrets() { docker exec "$(container gateway-1)" sh -c 'cat /etc/ursula/* | sha256sum'; }
again() {
  local before
  before=$(secrets && node_ids)
  docker-compose up --detach && eventually 30 all_healthy && [ "$(secrets && node_ids)" = "$before" ]
}

# cluster_status FLAG ...
cluster_status() { docker-compose run --rm -T ursula cluster status --address storage-node-1:4438 "$@"; }
node_ids() {
  cluster_status --output json | python3 -c 'import json, sys; print(*sorted(node["id"] for node in json.load(sys.stdin)["nodes"]))'
}
# consists_of ID ...: the cluster is healthy, and has exactly these nodes.
consists_of() {
  local ids
  ids=$(node_ids) && echo "nodes: $ids" && [ "$ids" = "$*" ] && cluster_status --check
}

# documented HEADING: runs the commands in that section of docs/operate/compose.md. docker-compose 1.29 has no --wait, and its exec needs -T
# without a terminal.
documented() {
  local commands
  commands=$(sed -n "/^## $1/,/^## /p" docs/operate/compose.md | awk '/^```/ { inside = !inside; next } inside' |
    sed -E 's/docker compose/docker-compose/; s/ exec / exec -T /; s/ --wait ([^ ]+)/ \1 \&\& eventually 120 healthy \1/')
  [ -n "$commands" ] && bash -ex -c "$(declare -f eventually healthy container containers); $commands"
}

narrow_token() {
  local token
  token=$(documented "Tokens and certificates") && grep -q 'PRIVATE KEY' tokens.pem || return 1
  local with_token=(curl -q -sf --cacert ca.pem -H "Authorization: Bearer $token")
  curl -sf -X PUT "$url/v1/stream/orders" -d first && [ "$("${with_token[@]}" "$url/v1/stream/orders")" = first ] &&
    ! "${with_token[@]}" "$url/v1/stream/orders" -d second
}

# A further byte in each program makes new images. gateway-2 is the last container of the loop.
update() {
  local before
  before=$(container gateway-2)
  truncate --size +1 prebuilt/* && documented Update && [ "$(container gateway-2)" != "$before" ] && all_healthy
}

lost_volume() {
  start_load
  check "a storage node gets an empty volume, as documented" documented "Replace a volume"
  check "... replaces its former self" eventually 120 consists_of 1 2 103
  check "... and is in service" eventually 30 in_service storage-node-3
  check "... and counts for the quorum" dies storage-node-2
  check "no append failed or was lost, and the reader missed nothing" end_load
  tail -n 1 "$LOGS/load.log"
}

# stops NODE / dies NODE: the container stops or is killed, and starts again after a while.
stops() {
  docker-compose stop "$1" && stopped_well "$1" && sleep 2 && docker-compose start "$1" && eventually 30 in_service "$1"
}
dies() {
  docker-compose kill -s KILL "$1" && sleep 2 && docker-compose start "$1" && eventually 30 in_service "$1"
}
restarts() {
  docker-compose restart "$1" && eventually 30 in_service "$1"
}

# The official suite, through the load balancer.
# Tests that let streams expire within a second or two are skipped.
start_suite() {
  (
    cd "$SUITE"
    export BASE_URL=$url LONG_POLL_TIMEOUT_MS=5000 REPORT=$LOGS/official.json NO_COLOR=1
    exec node_modules/.bin/vitest run --project conformance \
      --testNamePattern '^(?!.*(TTL Expiration Behavior|Fork - TTL and Expiry))'
  ) >"$LOGS/official.log" 2>&1 &
  suite=$!
}
end_suite() {
  wait "$suite" || { grep '^failed: ' "$LOGS/official.log"; tail -n 1 "$LOGS/official.log"; return 1; }
}

# The profile starts as in earlier versions: without TLS, tokens and peers. An update with the default settings keeps the data.
minimal() {
  docker-compose down --volumes --timeout 3 || return 1
  export COMPOSE_PROFILES=minimal
  COMPOSE_FILE=compose.yaml:compose/open.yaml:tests/compose/earlier.yaml docker-compose up --detach &&
    eventually 30 docker-compose run --rm -T ursula cluster init --node 1=node:4438 --cluster-tls off &&
    eventually 30 all_healthy && curl -q -sf -X PUT "${url/https/http}/v1/stream/older" -d kept &&
    curl -q -sf -H 'Host: gateway:4437' "${url/https/http}/v1/stream/older" || return 1
  docker-compose up --detach && eventually 30 all_healthy && credentials && readme &&
    [ "$(curl -sf "$url/v1/stream/older")" = kept ] && [ "$(containers --quiet | wc -l)" = 3 ]
}

new_minimal() {
  docker-compose down --volumes --timeout 3 && up && credentials
}

# The engine, images, and the cluster.
start() {
  engine
  check "the engine has stand-ins for unavailable images" tests/compose/stand-ins make "$CACHE" "$GARAGE"
  check "images are built" built
  check "the cluster is up and healthy" up
  check "the first commands of its document create and follow a stream" credentials
}

quick() {
  check "images are small, and do not run as root" modest
  check "images do not serve without tokens or TLS, and keep their data private" closed_by_default
  check "Prometheus accepts its configuration, and alerts pass their tests" rules_are_right
  check "commands of the README work through the load balancer" readme
  check "Location has the public URL" location
  check "requests without encryption or token are refused" refusals
  check "all targets of Prometheus are up" eventually 20 tests/compose/ask targets 7
  check "all rules are loaded" eventually 20 tests/compose/ask rules
  check "every query of the dashboards has data" eventually 20 tests/compose/ask dashboards
}

short() {
  quick
  check "repeating up changes nothing" again
  check "the token of its document can only read" narrow_token
  start_load
  start_suite
  check "a storage node stops and starts" stops storage-node-2
  check "a storage node is killed and starts" dies storage-node-3
  check "a storage node restarts" restarts storage-node-1
  check "a gateway restarts" restarts gateway-1
  check "the other gateway restarts" restarts gateway-2
  check "the official suite passes meanwhile" end_suite
  echo "official suite: $(tail -n 1 "$LOGS/official.log")"
  check "new images replace the containers, as documented" update
  check "no append failed or was lost, and the reader missed nothing" end_load
  tail -n 1 "$LOGS/load.log"
  check "all targets of Prometheus are up again" eventually 30 tests/compose/ask targets 7
  check "promtool accepts the metrics" metrics_are_tidy
  lost_volume
}
