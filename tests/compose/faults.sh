# shellcheck shell=bash
# Causes the fault of each alert, and checks that the alert fires. Sourced by the long form.

# Gives a node a disk that can be frozen.
slow_disk() {
  truncate --size 4G "$WORK/slow.img" && mkfs.ext4 -q "$WORK/slow.img" && mkdir "$WORK/slow"
  mount -o loop "$WORK/slow.img" "$WORK/slow" && chown 4437:4437 "$WORK/slow" && rmdir "$WORK/slow/lost+found"
  cat >"$WORK/slow.yaml" <<END
volumes:
  storage-node-2:
    driver_opts: { type: none, o: bind, device: $WORK/slow }
END
  export COMPOSE_FILE=$COMPOSE_FILE:$WORK/slow.yaml
}

# hammer BYTES [BUCKET]: appends of that size until `calm`, without checks. Creates its streams first, which needs a healthy cluster.
hammers=()
hammer() {
  prebuilt/ursula bench append --url "$url" --root "/${2:-v1/stream}" --streams 16 --connections 16 --bytes "$1" \
    --warmup 0s --duration 20m >>"$LOGS/hammer.log" 2>&1 &
  hammers+=($!)
  sleep 3
}
calm() {
  check "... and the load is still running" kill "${hammers[@]}"
  wait "${hammers[@]}" 2>/dev/null || true
  hammers=()
}

# Shortens the delay of alerts from 30 s or 1 min to 5 s.
impatient() {
  sed -i -E 's/for: (30s|1m)$/for: 5s/' compose/prometheus/alerts.yml && docker-compose kill -s HUP prometheus
}
# fires ALERT WHAT: within four minutes, since some need much to be appended.
fires() { check "$1 fires: $2" eventually 240 tests/compose/ask firing "$1"; }
quiet() { check "$1 is quiet again" eventually 120 tests/compose/ask quiet "$1"; }
all_back() {
  local node
  for node in storage-node-1 storage-node-2 storage-node-3 gateway-1 gateway-2; do
    eventually 60 in_service "$node" || return 1
  done
}

# Disconnects the object store from the network, and connects it again.
without_store() { docker network disconnect ursula_default "$(container garage)"; }
with_store() { docker network connect --alias garage ursula_default "$(container garage)"; }

lost_nodes() {
  check "alerts fire earlier" impatient
  compose stop storage-node-3
  fires TargetDown "a storage node is stopped"
  fires NotReady "a storage node is stopped"
  fires ReplicaCutOff "a storage node is stopped"
  hammer 256
  compose stop storage-node-2
  fires NoLeader "two of three storage nodes are stopped"
  fires ServerErrors "two of three storage nodes are stopped"
  calm
  compose start storage-node-2 storage-node-3
  check "all nodes are back" all_back
  quiet TargetDown
  quiet NoLeader
  for _ in 1 2 3; do
    compose kill -s KILL gateway-2
    compose start gateway-2
    # Prometheus scrapes every 5 s.
    sleep 8
  done
  fires RestartsOften "a gateway is killed three times"
}

lost_store() {
  check "alerts fire earlier" impatient
  check "a bucket that waits for the object store" curl -sf -X PUT "$url/careful" -H 'Bucket-Ack: offloaded'
  hammer 256 careful
  hammer 262144
  without_store
  fires StoreFailing "the object store is cut off"
  fires HistoryLags "the object store is cut off, and much is appended"
  fires OpsRefused "the object store is cut off, and appends wait for it"
  calm
  with_store
  quiet StoreFailing
}

# s3 PATH FLAG ...: sends a request to the object store.
s3() {
  (. ./.env && curl -q -sf --aws-sigv4 aws:amz:garage:s3 --user "$URSULA_STORE_KEY:$URSULA_STORE_SECRET" "${@:2}" "http://$(address garage):3900/ursula$1")
}
# Damages the first block of each pack, which can be very short.
damage_packs() {
  local key keys
  keys=$(s3 '?list-type=2&prefix=packs/' | grep -o '<Key>[^<]*' | cut -c 6-) && [ -n "$keys" ] || return 1
  for key in $keys; do
    s3 "/$key" -o "$WORK/pack" && printf damaged | dd of="$WORK/pack" bs=1 seek=20 conv=notrunc status=none && s3 "/$key" -T "$WORK/pack" || return 1
  done
}
read_beginnings() {
  local name
  for name in $(curl -sf "$url/old?list" | grep -o 'bench-[0-9a-f]*-[0-9]*'); do
    curl -s -o "$WORK/answer" "$url/old/$name?offset=-1"
  done
  tests/compose/ask firing HistoryDamaged
}
damaged_store() {
  URSULA_LOG_BYTES=268435456 compose up --detach
  check "nodes keep little of the log" all_back
  check "a bucket" curl -sf -X PUT "$url/old"
  hammer 262144 old
  check "much is appended" eventually 240 tests/compose/ask query 'sum(ursula_gateway_appended_bytes_total) > 1e9'
  calm
  check "everything is offloaded" eventually 60 tests/compose/ask query 'sum(ursula_node_offload_lag_bytes) == 0'
  check "bytes of packs are damaged" damage_packs
  check "HistoryDamaged fires: readers need them" eventually 120 read_beginnings
}

slow_disks() {
  check "alerts fire earlier" impatient
  hammer 256
  fsfreeze --freeze "$WORK/slow"
  fires LogSlow "a disk is frozen"
  fsfreeze --unfreeze "$WORK/slow"
  calm
  check "all nodes are back" all_back
  hammer 256
  compose kill -s STOP storage-node-3
  fires ReplicaLags "a storage node is frozen"
  compose kill -s CONT storage-node-3
  calm
  check "all nodes are back" all_back
}

bounds() {
  check "alerts fire earlier" impatient
  tests/compose/half-sent "$(address gateway-1)" 4437 &
  hammers=($!)
  fires QueueNearBound "bodies of 24 requests do not end"
  calm
  hammer 256
  URSULA_DISK_RESERVE_BYTES=1000000000000000 compose up --detach
  fires DiskNearlyFull "nodes want more free disk than there is"
  calm
  check "the settings are as they were" docker-compose up --detach
  check "all nodes are back" all_back
}
