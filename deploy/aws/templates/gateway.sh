#!/bin/bash
# First boot of a gateway, which keeps no data: container engine and service.
set -euo pipefail

${docker}
%{ if tls != "off" ~}
${secrets}
# A storage node creates the secret.
retry get_secret ${secret}

%{ endif ~}
cat > /etc/ursula.toml <<'TOML'
listen = "0.0.0.0:4437"
operations_listen = "0.0.0.0:4436"
nodes = ${nodes}
trusted_proxies = ${proxies}
# Two failed checks of the load balancer, 5 s apart, and some seconds for it to act.
drain_delay_ms = 15000
%{ if public_url != "" ~}
public_url = "${public_url}"
%{ endif ~}
%{ if origins != "" ~}
allowed_origins = ${origins}
%{ endif ~}
%{ if tls != "off" ~}
cluster_tls = "${tls}"
cluster_certificate = "/etc/ursula/secrets/cluster.pem"
cluster_key = "/etc/ursula/secrets/cluster.key"
cluster_ca = "/etc/ursula/secrets/ca.pem"
operations_token_file = "/etc/ursula/secrets/operations-token"
%{ endif ~}
%{ if tls == "required" ~}
tls_certificate = "/etc/ursula/secrets/server.pem"
tls_key = "/etc/ursula/secrets/server.key"
%{ else ~}
without_tls = true
%{ endif ~}
%{ if tokens ~}
token_keys = ${token_keys}
%{ if token_audience != "" ~}
token_audience = ${token_audience}
%{ endif ~}
%{ for lines in token_providers ~}
[[token_providers]]
%{ for line in lines ~}
${line}
%{ endfor ~}
%{ endfor ~}
%{ else ~}
without_tokens = true
allowed_hosts = ${hosts}
%{ endif ~}
TOML

cat > /etc/ursula-gateway.env <<'SETTINGS'
${environment}
SETTINGS

cat > /etc/systemd/system/ursula-gateway.service <<'UNIT'
[Unit]
Description=Ursula gateway
Requires=docker.service
After=docker.service network-online.target
StartLimitIntervalSec=0

[Service]
Restart=always
RestartSec=2
TimeoutStopSec=60
Environment=HOME=/root
ExecStartPre=-/usr/bin/docker rm --force ursula-gateway
ExecStart=/usr/bin/docker run --name ursula-gateway --network host --ulimit nofile=1048576:1048576 \
  --log-driver json-file --log-opt max-size=10m --log-opt max-file=3 --env-file /etc/ursula-gateway.env \
%{ if tls != "off" ~}
  --volume /etc/ursula/secrets:/etc/ursula/secrets:ro \
%{ endif ~}
  --volume /etc/ursula.toml:/etc/ursula.toml:ro ${image} --config /etc/ursula.toml
ExecStop=/usr/bin/docker stop --time 45 ursula-gateway

[Install]
WantedBy=multi-user.target
UNIT
systemctl daemon-reload
systemctl enable --now ursula-gateway

# The auto-scaling group waits for this before it ends the instance that this one replaces. It waits for none of the first instances.
retry docker exec ursula-gateway ready 4436
instance=$(cat /var/lib/cloud/data/instance-id)
read -r group state < <(retry aws autoscaling describe-auto-scaling-instances --region ${region} --instance-ids "$instance" \
  --query 'AutoScalingInstances[0].[AutoScalingGroupName,LifecycleState]' --output text)
if [ "$state" = Pending:Wait ]; then
  retry aws autoscaling complete-lifecycle-action --region ${region} --auto-scaling-group-name "$group" \
    --lifecycle-hook-name ready --instance-id "$instance" --lifecycle-action-result CONTINUE
fi
