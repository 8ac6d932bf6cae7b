# A cluster on this machine: `docker compose up -d`. Settings are in .env; docs/operate/compose.md explains them.

x-service: &service
  restart: unless-stopped
  logging:
    driver: json-file
    options: { max-size: 10m, max-file: "3" }

# A slow start is not unhealthy, and does not end `docker compose up --wait`.
x-healthcheck: &healthcheck { interval: 5s, timeout: 3s, start_period: 2m }

# All storage nodes. They form the cluster from this list, and gateways find it there.
x-nodes: &nodes '["storage-node-1:4438", "storage-node-2:4438", "storage-node-3:4438"]'

x-storage-node: &storage-node
  <<: *service
  image: ursula-storage-node:${URSULA_TAG}
  build: { context: ., target: storage-node, args: { BINARIES: "${URSULA_BINARIES}" } }
  stop_grace_period: 30s

x-storage-node-settings: &storage-node-settings
  URSULA_NODE_HOT_BYTES: ${URSULA_RING_BYTES}
  URSULA_NODE_DISK_RESERVE_BYTES: ${URSULA_DISK_RESERVE_BYTES}
  URSULA_NODE_CLUSTER_TLS: required
  URSULA_NODE_CLUSTER_CERTIFICATE: /etc/ursula/cluster.pem
  URSULA_NODE_CLUSTER_KEY: /etc/ursula/cluster.key
  URSULA_NODE_CLUSTER_CA: /etc/ursula/ca.pem
  URSULA_NODE_OPERATIONS_TOKEN_FILE: /etc/ursula/operations-token

x-store: &store
  <<: *storage-node-settings
  URSULA_NODE_PEERS: *nodes
  URSULA_NODE_STORE: ${URSULA_STORE}
  URSULA_NODE_STORE_ENDPOINT: ${URSULA_STORE_ENDPOINT}
  URSULA_NODE_STORE_REGION: ${URSULA_STORE_REGION}
  URSULA_NODE_STORE_PATH_STYLE: "true"
  URSULA_NODE_LOG_RETAIN_BYTES: ${URSULA_LOG_BYTES}
  AWS_ACCESS_KEY_ID: ${URSULA_STORE_KEY}
  AWS_SECRET_ACCESS_KEY: ${URSULA_STORE_SECRET}

x-gateway: &gateway
  <<: *service
  image: ursula-gateway:${URSULA_TAG}
  build: { context: ., target: gateway, args: { BINARIES: "${URSULA_BINARIES}" } }
  # Longer than its drain_delay_ms and drain_timeout_ms together.
  stop_grace_period: 30s
  volumes: ["secrets:/etc/ursula:ro"]

x-gateway-settings: &gateway-settings
  URSULA_GATEWAY_PUBLIC_URL: ${URSULA_PUBLIC_URL}
  URSULA_GATEWAY_TLS_CERTIFICATE: /etc/ursula/server.pem
  URSULA_GATEWAY_TLS_KEY: /etc/ursula/server.key
  URSULA_GATEWAY_TOKEN_KEYS: '["/etc/ursula/tokens.json"]'
  URSULA_GATEWAY_CLUSTER_TLS: required
  URSULA_GATEWAY_CLUSTER_CERTIFICATE: /etc/ursula/cluster.pem
  URSULA_GATEWAY_CLUSTER_KEY: /etc/ursula/cluster.key
  URSULA_GATEWAY_CLUSTER_CA: /etc/ursula/ca.pem
  URSULA_GATEWAY_OPERATIONS_TOKEN_FILE: /etc/ursula/operations-token

x-command: &command
  image: ursula:${URSULA_TAG}
  build: { context: ., target: ursula, args: { BINARIES: "${URSULA_BINARIES}" } }
  healthcheck: { disable: true }
  environment:
    URSULA_CLUSTER_CERTIFICATE: /etc/ursula/cluster.pem
    URSULA_CLUSTER_KEY: /etc/ursula/cluster.key
    URSULA_CLUSTER_CA: /etc/ursula/ca.pem
  volumes: ["secrets:/etc/ursula:ro"]

services:
  # Creates certificates, keys and secrets once; later starts keep them. Its arguments are the names of the server in the network
  # of these containers.
  secrets-init:
    <<: *command
    profiles: [full, minimal]
    entrypoint: [secrets-init, load-balancer, gateway]
    environment: { URSULA_PUBLIC_URL: "${URSULA_PUBLIC_URL}" }
    volumes: ["keys:/var/lib/ursula", "secrets:/etc/ursula", "./compose/secrets-init:/usr/local/bin/secrets-init:ro"]

  storage-node-1:
    <<: *storage-node
    profiles: [full]
    environment: { <<: *store, URSULA_NODE_ZONE: a }
    volumes: ["storage-node-1:/var/lib/ursula", "secrets:/etc/ursula:ro"]
    depends_on: &needs-garage
      garage: { condition: service_started }
      secrets-init: { condition: service_completed_successfully }
  storage-node-2:
    <<: *storage-node
    profiles: [full]
    environment: { <<: *store, URSULA_NODE_ZONE: b }
    volumes: ["storage-node-2:/var/lib/ursula", "secrets:/etc/ursula:ro"]
    depends_on: *needs-garage
  storage-node-3:
    <<: *storage-node
    profiles: [full]
    environment: { <<: *store, URSULA_NODE_ZONE: c }
    volumes: ["storage-node-3:/var/lib/ursula", "secrets:/etc/ursula:ro"]
    depends_on: *needs-garage

  gateway-1: &gateway-of-three
    <<: *gateway
    profiles: [full]
    environment:
      <<: *gateway-settings
      URSULA_GATEWAY_NODES: *nodes
      # The networks of Docker. These gateways publish no port, so only containers and this machine reach them.
      URSULA_GATEWAY_TRUSTED_PROXIES: '["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"]'
      # The load balancer notices within a second. The rest is time for long requests to end.
      URSULA_GATEWAY_DRAIN_DELAY_MS: "12000"
    # Not `service_healthy`: gateways must also start while one node is broken or still replaces itself.
    depends_on:
      storage-node-1: { condition: service_started }
      storage-node-2: { condition: service_started }
      storage-node-3: { condition: service_started }
  gateway-2: *gateway-of-three

  # Ends the TLS of clients, and moves them away from a gateway that fails.
  load-balancer:
    <<: *service
    image: ${HAPROXY_IMAGE}
    profiles: [full]
    # The owner of its certificate.
    user: "4437"
    # Another URL has another certificate, which is read at the start.
    environment: { URSULA_PUBLIC_URL: "${URSULA_PUBLIC_URL}" }
    ports: ["${URSULA_ADDRESS}:${URSULA_PORT}:4437"]
    volumes:
      - ./compose/load-balancer/haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro
      - secrets:/etc/ursula:ro
    healthcheck:
      <<: *healthcheck
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8404/ready"]
    depends_on:
      gateway-1: { condition: service_healthy }
      gateway-2: { condition: service_healthy }

  # An object store that creates its bucket and key at the start.
  garage:
    <<: *service
    image: ${GARAGE_IMAGE}
    profiles: [full]
    command: [/garage, server, --single-node, --default-bucket]
    environment:
      GARAGE_RPC_SECRET: ${GARAGE_RPC_SECRET}
      GARAGE_DEFAULT_BUCKET: ${GARAGE_BUCKET}
      GARAGE_DEFAULT_ACCESS_KEY: ${URSULA_STORE_KEY}
      GARAGE_DEFAULT_SECRET_KEY: ${URSULA_STORE_SECRET}
      RUST_LOG: garage=warn
    volumes: ["./compose/garage/garage.toml:/etc/garage.toml:ro", "garage:/var/lib/garage"]
    healthcheck:
      <<: *healthcheck
      test: [CMD, /garage, bucket, info, "${GARAGE_BUCKET}"]

  prometheus:
    <<: *service
    image: ${PROMETHEUS_IMAGE}
    profiles: [full]
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus, --storage.tsdb.retention.time=15d]
    ports: ["${MONITORING_ADDRESS:-127.0.0.1}:${PROMETHEUS_PORT}:9090"]
    volumes: ["./compose/prometheus:/etc/prometheus:ro", "prometheus:/prometheus", "secrets:/etc/ursula:ro"]
    healthcheck:
      <<: *healthcheck
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:9090/-/ready"]
    depends_on: { secrets-init: { condition: service_completed_successfully } }

  grafana:
    <<: *service
    image: ${GRAFANA_IMAGE}
    profiles: [full]
    ports: ["${MONITORING_ADDRESS:-127.0.0.1}:${GRAFANA_PORT}:3000"]
    environment:
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD}
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/overview.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    volumes:
      - ./compose/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./compose/grafana/dashboards:/var/lib/grafana/dashboards:ro
      - grafana:/var/lib/grafana
    healthcheck:
      <<: *healthcheck
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:3000/api/health"]
    depends_on: { prometheus: { condition: service_healthy } }

  # The profile `minimal`: one storage node and one gateway.
  node:
    <<: *storage-node
    profiles: [minimal]
    environment: { <<: *storage-node-settings, URSULA_NODE_PEERS: '["node:4438"]' }
    volumes: ["node:/var/lib/ursula", "secrets:/etc/ursula:ro"]
    depends_on: { secrets-init: { condition: service_completed_successfully } }
  gateway:
    <<: *gateway
    profiles: [minimal]
    ports: ["${URSULA_ADDRESS}:${URSULA_PORT}:4437"]
    environment: { <<: *gateway-settings, URSULA_GATEWAY_NODES: '["node:4438"]' }
    depends_on: { node: { condition: service_started } }

  # Commands, such as `docker compose run --rm -T token`. They need a running cluster, and are not part of it.
  token:
    <<: *command
    profiles: [commands]
    entrypoint: [ursula, token, create, --key, /var/lib/ursula/tokens/tokens.pem]
    command: [--bucket, "*", --allow, "create,append,read,delete,erase,manage", --expires-in, 30d]
    volumes: ["keys:/var/lib/ursula:ro"]
  ca:
    <<: *command
    profiles: [commands]
    entrypoint: [cat, /etc/ursula/ca.pem]
  ursula:
    <<: *command
    profiles: [commands]

volumes:
  keys:
  secrets:
  storage-node-1:
  storage-node-2:
  storage-node-3:
  node:
  garage:
  prometheus:
  grafana:
