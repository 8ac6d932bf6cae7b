#!/bin/bash
# First boot of a storage node: local disk, container engine, service.
# With peers, the node then forms or joins the cluster. Without, it waits for `ursula cluster add-node`, `replace-node` or `init`.
set -euo pipefail

# The local disk, unlike an EBS volume, is empty on a new instance and after each stop of the instance.
disk=$(lsblk --nodeps --noheadings --output PATH,MODEL | awk '/Instance Storage/ { print $1; exit }')
[ -n "$disk" ] || { echo "this instance type has no local disk: choose one of a storage family" >&2; exit 1; }
blkid "$disk" || mkfs.ext4 -q -L ursula "$disk"
mkdir -p /var/lib/ursula
grep -q ' /var/lib/ursula ' /etc/fstab || echo 'LABEL=ursula /var/lib/ursula ext4 defaults,noatime,nofail 0 2' >> /etc/fstab
mount /var/lib/ursula
mkdir -p /var/lib/ursula/data
chown 4437:4437 /var/lib/ursula/data

${docker}
mkdir -p /etc/ursula
cat > /etc/ursula/images <<'IMAGES'
STORAGE_NODE=${image}
URSULA=${ursula}
IMAGES
cat > /etc/ursula/node.env <<'SETTINGS'
${environment}
SETTINGS

# In a folder that sudo searches.
cat > /usr/bin/ursula <<'TOOL'
#!/bin/bash
# The command line of Ursula, from its image. It sees the current directory, the data of the node and the secrets. It runs as root, like
# its caller, so that it can write to the current directory.
. /etc/ursula/images
exec docker run --rm --interactive --user 0:0 --network host --env AWS_REGION=${region} \
  --volume "$PWD:/work" --workdir /work \
  --volume /var/lib/ursula/data:/var/lib/ursula/data:ro \
%{ if tls != "off" ~}
  --volume /etc/ursula/secrets:/etc/ursula/secrets \
  --env URSULA_CLUSTER_TLS=${tls} \
  --env URSULA_CLUSTER_CERTIFICATE=/etc/ursula/secrets/cluster.pem \
  --env URSULA_CLUSTER_KEY=/etc/ursula/secrets/cluster.key \
  --env URSULA_CLUSTER_CA=/etc/ursula/secrets/ca.pem \
  --env URSULA_OPERATIONS_TOKEN_FILE=/etc/ursula/secrets/operations-token \
%{ endif ~}
  "$URSULA" "$@"
TOOL
chmod +x /usr/bin/ursula

%{ if tls != "off" ~}
${secrets}
# put_secret SECRET FILE...: refused if another node was first, since both would have the same version.
put_secret() {
  tar -czC /etc/ursula/secrets "$${@:2}" | aws secretsmanager put-secret-value --region ${region} --secret-id "$1" \
    --client-request-token first-value-of-the-secrets-of-ursula --secret-binary fileb:///dev/stdin
}
until get_secret ${node_secret}; do
  rm -rf /etc/ursula/secrets/*
  retry ursula certificate cluster --days 3650 --out /etc/ursula/secrets
  ursula certificate server gateway --days 3650 --out /etc/ursula/secrets
  ursula token key /etc/ursula/secrets/tokens
  head -c 32 /dev/urandom | base64 > /etc/ursula/secrets/operations-token
  put_secret ${node_secret} . || sleep 5
done
until put_secret ${gateway_secret} ${gateway_files} || get_secret ${gateway_secret}; do sleep 5; done

%{ endif ~}
cat > /etc/systemd/system/ursula-storage-node.service <<'UNIT'
[Unit]
Description=Ursula storage node
Requires=docker.service
After=docker.service network-online.target
# Without its disk the node does not start: it would begin anew on the disk of the system.
RequiresMountsFor=/var/lib/ursula
StartLimitIntervalSec=0

[Service]
Restart=always
RestartSec=2
TimeoutStopSec=60
Environment=HOME=/root
EnvironmentFile=/etc/ursula/images
ExecStartPre=-/usr/bin/docker rm --force ursula-storage-node
ExecStart=/usr/bin/docker run --name ursula-storage-node --env-file /etc/ursula/node.env \
  --network host --ulimit nofile=1048576:1048576 \
  --log-driver json-file --log-opt max-size=10m --log-opt max-file=3 \
  --volume /var/lib/ursula/data:/var/lib/ursula \
  --env URSULA_NODE_NODE_ID=${id} \
%{ if peers != "" ~}
  --env 'URSULA_NODE_PEERS=${peers}' \
%{ endif ~}
  --env URSULA_NODE_ZONE=${zone} \
  --env URSULA_NODE_GROUPS=${groups} \
  --env URSULA_NODE_STORE=${store} \
  --env AWS_REGION=${region} \
%{ if tls != "off" ~}
  --volume /etc/ursula/secrets:/etc/ursula/secrets:ro \
  --env URSULA_NODE_CLUSTER_TLS=${tls} \
  --env URSULA_NODE_CLUSTER_CERTIFICATE=/etc/ursula/secrets/cluster.pem \
  --env URSULA_NODE_CLUSTER_KEY=/etc/ursula/secrets/cluster.key \
  --env URSULA_NODE_CLUSTER_CA=/etc/ursula/secrets/ca.pem \
  --env URSULA_NODE_OPERATIONS_TOKEN_FILE=/etc/ursula/secrets/operations-token \
%{ endif ~}
  $${STORAGE_NODE}
ExecStop=/usr/bin/docker stop --time 45 ursula-storage-node

[Install]
WantedBy=multi-user.target
UNIT

systemctl daemon-reload
systemctl enable --now ursula-storage-node
