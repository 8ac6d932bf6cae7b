# Limits of memory, from which the servers derive their budgets. Erasures have a deadline that lies within the test.
services:
  storage-node-1: &node
    mem_limit: 512m
    memswap_limit: 512m
    environment:
      # A variable without a value is not set.
      URSULA_NODE_HOT_BYTES:
      URSULA_NODE_ERASE_DEADLINE_MS: "480000"
  storage-node-2: *node
  storage-node-3: *node
  gateway-1: &gateway { mem_limit: 256m, memswap_limit: 256m }
  gateway-2: *gateway
