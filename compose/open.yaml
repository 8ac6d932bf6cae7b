# Makes the server open: clients use http and need no token. Add this file to COMPOSE_FILE in .env.
services:
  load-balancer: { environment: { URSULA_IS_OPEN: "true" } }
  gateway-1: &open
    environment:
      URSULA_GATEWAY_WITHOUT_TLS: "true"
      URSULA_GATEWAY_WITHOUT_TOKENS: "true"
      # The names that clients may use, besides IP addresses and localhost. These two are for other containers.
      URSULA_GATEWAY_ALLOWED_HOSTS: '["load-balancer", "gateway"]'
      # A variable without a value is not set.
      URSULA_GATEWAY_PUBLIC_URL:
      URSULA_GATEWAY_TLS_CERTIFICATE:
      URSULA_GATEWAY_TLS_KEY:
      URSULA_GATEWAY_TOKEN_KEYS:
  gateway-2: *open
  gateway: *open
