# The values of the chart, with their defaults. values.schema.json refuses all others.

image:
  # Required: your copy of the target `ursula` of the Dockerfile. It has both tiers and the commands of operators.
  repository: ""
  # By default the appVersion of the chart.
  tag: ""
  # Replaces the tag: "sha256:...".
  digest: ""
  pullPolicy: IfNotPresent
  # Names of secrets.
  pullSecrets: []

# Part of the addresses of the nodes, so it is fixed after the installation.
clusterDomain: cluster.local
# "[::]" for pods with IPv6 addresses.
listenAddress: 0.0.0.0
# For all objects except pods and volumes.
commonLabels: {}

# The chart creates no secret. Processes read changed certificates, keys and tokens without a restart.

# HTTPS for clients. Required, unless gateway.settings.without_tls is true, as behind an Ingress that terminates TLS.
tls:
  # With tls.crt and tls.key.
  existingSecret: ""
  # With ca.crt. Every client then needs a certificate of this authority.
  clientCaSecret: ""

# TLS between gateways, nodes and the commands of operators. Required, unless node.settings.without_tls is true.
clusterTls:
  # With tls.crt for the DNS name ursula-cluster, tls.key and ca.crt.
  existingSecret: ""
  # `optional` is the step between no TLS and `required` in a running cluster. It also needs node.settings.without_tls.
  mode: required

# Access tokens of clients. For an identity provider, set gateway.settings.token_providers.
# Keys are required, unless gateway.settings.without_tokens is true. The gateways then accept only the names of their Service, the hosts of
# the Ingress and of public_url, and gateway.settings.allowed_hosts.
tokens:
  # With public keys: a JSON Web Key Set, or PEM.
  existingSecret: ""
  key: keys.json
  # Permits an Ingress, a LoadBalancer or a NodePort although the gateways admit every client.
  allowOpen: false

# The token for metrics, settings and logs on the operations ports. Without it, they serve only probes and metrics, to every pod.
operationsToken:
  existingSecret: ""
  key: token

# The object store for history and backups.
store:
  # Required: s3://BUCKET or s3://BUCKET/PREFIX. No other cluster may use it.
  url: ""
  # Permits an empty `url`. There is then no backup, and the volumes keep all history until they are full.
  allowNone: false
  # Permits an upgrade that changes `url` from this value: if nothing was stored there, or all of it is copied.
  previousUrl: ""
  region: ""
  # For stores other than AWS.
  endpoint: ""
  pathStyle: false
  # sse-s3, sse-kms or sse-kms:KEY
  encryption: ""
  # With AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, which a node reads at its start. For a role, see node.serviceAccount.
  existingSecret: ""

# Admits only the pods of this release to the gRPC port of the nodes, which checks no tokens.
networkPolicy:
  enabled: true

node:
  # At least 3.
  replicas: 3
  # Fixed after the installation. For the largest cluster that you expect: see docs/operate/production.md#processors.
  groups: 8
  # To lower `replicas`: the last pods, after `ursula cluster remove-node` has removed their nodes.
  removedPods: []
  volume:
    # Above 5Gi: by default a node keeps 4 GiB of log, and 1 GiB free.
    size: 50Gi
    # By default that of the cluster. It should have `volumeBindingMode: WaitForFirstConsumer`.
    storageClass: ""
  # `cores` follows `groups` and the CPU, and the caches follow the memory. For each, the limit counts, or else the request.
  resources:
    requests: { cpu: 2, memory: 2Gi }
    limits: { memory: 2Gi }
  # Further settings of docs/reference/configuration.md, such as `log_format: json`. They override those that follow from `resources`.
  settings: {}
  # `required` or `preferred`. Required zones need the label topology.kubernetes.io/zone on the machines.
  spread: { zones: required, machines: required }
  # The field of the pod with its zone. Kubernetes sets this label from 1.35 on. Without it, the node has no zone.
  zoneField: metadata.labels['topology.kubernetes.io/zone']
  minReadySeconds: 5
  terminationGracePeriodSeconds: 60
  # At most one node is evicted at a time.
  disruptionBudget: { enabled: true }
  serviceAccount:
    create: true
    # By default the name of the StatefulSet.
    name: ""
    # Such as eks.amazonaws.com/role-arn, for the object store.
    annotations: {}
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  nodeAffinity: {}
  tolerations: []
  priorityClassName: ""
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

gateway:
  # Without autoscaling.
  replicas: 2
  # Needs the metrics server to go above minReplicas. Turning it on later leaves one gateway until the autoscaler acts.
  autoscaling: { enabled: true, minReplicas: 2, maxReplicas: 10, cpuPercent: 70 }
  # There is a thread for each CPU, and the buffers follow the memory. For each, the limit counts, or else the request.
  resources:
    requests: { cpu: 1, memory: 1Gi }
    limits: { memory: 1Gi }
  # Further settings of docs/reference/configuration.md, such as `public_url`. They override those that follow from `resources`.
  settings:
    # Longer than the Service, and a load balancer in front of it, need to notice that a gateway stops.
    # Behind an ALB, set 15000.
    drain_delay_ms: 5000
    drain_timeout_ms: 10000
  spread: { zones: preferred, machines: preferred }
  service:
    type: ClusterIP
    port: 4437
    annotations: {}
    loadBalancerClass: ""
    loadBalancerSourceRanges: []
  # The controller must not buffer responses, and must call the gateways with HTTPS if they have `tls`.
  ingress:
    enabled: false
    className: ""
    host: ""
    tlsSecret: ""
    # See docs/operate/production.md#behind-a-proxy. For ingress-nginx, with the prefix nginx.ingress.kubernetes.io/:
    #   proxy-connect-timeout: "1"
    #   proxy-buffering: "off"
    #   proxy-request-buffering: "off"
    #   proxy-body-size: "0"
    # For an ALB, with the prefix alb.ingress.kubernetes.io/:
    #   target-type: ip
    #   healthcheck-path: /ready
    #   healthcheck-interval-seconds: "5"
    #   healthcheck-timeout-seconds: "2"
    annotations: {}
  disruptionBudget: { enabled: true }
  serviceAccount:
    create: true
    name: ""
    annotations: {}
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  nodeAffinity: {}
  tolerations: []
  priorityClassName: ""
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

# The user of the image. Set the three ids to null where the platform assigns them.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 4437
  runAsGroup: 4437
  fsGroup: 4437
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

# Rules and dashboards select the label ursula_cluster="NAMESPACE/NAME", which the PodMonitors add.
monitoring:
  # These two need the Prometheus Operator. `labels` are those that your Prometheus selects.
  podMonitors: { enabled: false, interval: 10s, labels: {} }
  rules:
    enabled: false
    labels: {}
    # Where your team reads docs/runbook.md.
    runbookUrl: docs/runbook.md
    # Names of alerts to leave out.
    disabled: []
  # ConfigMaps for the sidecar of Grafana.
  dashboards:
    enabled: false
    labels: { grafana_dashboard: "1" }
    annotations: {}
    datasourceUid: prometheus
