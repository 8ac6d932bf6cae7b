# The profile `minimal` of earlier versions: no TLS between processes, and no peers. Used together with compose/open.yaml.
services:
  node: { environment: { URSULA_NODE_CLUSTER_TLS: "off", URSULA_NODE_WITHOUT_TLS: "true", URSULA_NODE_PEERS: "[]" } }
  gateway: { environment: { URSULA_GATEWAY_CLUSTER_TLS: "off" } }
