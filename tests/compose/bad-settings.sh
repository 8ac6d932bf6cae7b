# shellcheck shell=bash
# Wrong settings cause a single error message, and other containers continue. Sourced by the long form.

# says WHAT PATTERN COMMAND ...: the command fails, and prints a single line with `error:`, which matches the pattern.
says() {
  local pattern=$2
  check "$1: a single error message" refused "$pattern" "${@:3}"
}
refused() {
  local said pattern=$1
  shift
  if said=$(timeout 30 "$@" 2>&1); then echo "it did not fail"; return 1; fi
  printf '%s\n' "$said"
  [ "$(grep -c '^error: ' <<<"$said")" = 1 ] && grep -E "^error: .*$pattern" <<<"$said"
}
full_volume() {
  local id
  id=$(docker run --detach --network none -e URSULA_NODE_WITHOUT_TLS=true --tmpfs /var/lib/ursula:size=16m,uid=4437 \
    ursula-storage-node:local) || return 1
  eventually 20 bash -c "docker logs $id 2>&1 | grep 'the disk is nearly full: appends are refused'" &&
    docker exec "$id" bash -c 'exec 3<>/dev/tcp/127.0.0.1/4439' && docker rm --force "$id"
}
logged() { docker-compose logs --no-color "$1" | grep -E "$2"; }
appends_go_on() { curl -sf -X POST "$url/v1/stream/steady" -H 'Content-Type: text/plain' -d more; }

bad_settings() {
  local run="docker run --rm --network none -e URSULA_NODE_WITHOUT_TLS=true"
  check "a stream to write to" curl -sf -X PUT "$url/v1/stream/steady" -H "Content-Type: text/plain"
  says "a gateway without storage nodes" "nodes" $run -e 'URSULA_GATEWAY_NODES=[]' ursula-gateway:local
  says "an address that is none" "socket address" $run -e URSULA_GATEWAY_LISTEN=nonsense ursula-gateway:local
  says "a key that does not exist" "rng_bytes" $run -e URSULA_NODE_RNG_BYTES=1 ursula-storage-node:local
  says "a port that is taken" "4438" $run -e URSULA_NODE_OPERATIONS_LISTEN=0.0.0.0:4438 ursula-storage-node:local
  check "a full volume: a single error message, and the node goes on" full_volume
  says "a volume of another user" "ermission" $run --tmpfs /var/lib/ursula:mode=700,uid=0 ursula-storage-node:local

  if [ -n "$GARAGE" ]; then
    URSULA_STORE_SECRET=wrong compose up --detach --no-deps storage-node-1
    check "with wrong credentials a storage node is ready" eventually 60 in_service storage-node-1
    check "... its log says that the store refuses it" eventually 60 logged storage-node-1 "store|credential|signature"
    check "... and appends go on" appends_go_on
  fi
  without_store
  compose up --detach --no-deps storage-node-1
  check "without an object store a storage node is ready" eventually 60 in_service storage-node-1
  check "... and appends go on" appends_go_on
  with_store
  URSULA_RING_BYTES=1 compose up --detach --no-deps storage-node-3
  check "a storage node that cannot start says why" eventually 30 logged storage-node-3 "error: .*ring_bytes"
  check "... and appends go on" appends_go_on
  check "... until its setting is right" docker-compose up --detach
  check "all nodes are back" all_back
}
