{{- /* The storage nodes: their settings, their names in DNS, and their StatefulSet. */ -}}
{{- include "ursula.checkValues" . -}}
{{- include "ursula.checkRisks" . -}}
{{- include "ursula.checkUpgrade" . -}}
{{- $tier := list . "node" -}}
{{- $node := .Values.node -}}
apiVersion: v1
kind: ConfigMap
{{ include "ursula.tierMetadata" $tier }}
  annotations:
    ursula/installed: {{ include "ursula.installed" . | quote }}
data:
  node.toml: | {{- include "ursula.node.toml" . | trim | nindent 4 }}
---
apiVersion: v1
kind: Service
{{ include "ursula.tierMetadata" $tier }}
spec:
  clusterIP: None
  {{- /* A node is ready only after it has reached the others. */}}
  publishNotReadyAddresses: true
  selector: {{- include "ursula.selector" $tier | nindent 4 }}
  ports:
    - { name: grpc, port: 4438, targetPort: grpc, appProtocol: tcp }
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "ursula.tierMetadata" $tier }}
spec:
  replicas: {{ $node.replicas }}
  serviceName: {{ include "ursula.tierName" $tier }}
  {{- /* An ordered start would wait for the first node, which waits for a quorum. Updates still take one pod at a time. */}}
  podManagementPolicy: Parallel
  {{- /* Without the partition, a pod that is deleted during an update may return with its old template. */}}
  updateStrategy: { type: RollingUpdate, rollingUpdate: { partition: 0 } }
  minReadySeconds: {{ $node.minReadySeconds }}
  selector:
    matchLabels: {{- include "ursula.selector" $tier | nindent 6 }}
  template:
    metadata: {{- include "ursula.podMetadata" $tier | nindent 6 }}
    spec:
      {{- include "ursula.podSpec" $tier | nindent 6 }}
      terminationGracePeriodSeconds: {{ $node.terminationGracePeriodSeconds }}
      containers:
        - name: node
          command: [ursula, storage-node, --config, /etc/ursula/config/node.toml]
          ports:
            - { name: grpc, containerPort: 4438 }
            - { name: operations, containerPort: 4439 }
          env:
            - name: URSULA_NODE_ZONE
              valueFrom: { fieldRef: { fieldPath: {{ quote $node.zoneField }} } }
            {{- with include "ursula.variables" $tier | fromYamlArray }}{{ toYaml . | nindent 12 }}{{ end }}
            {{- /* For the commands of operators in this pod. */}}
            {{- if .Values.clusterTls.existingSecret }}
            - { name: URSULA_CLUSTER_TLS, value: {{ .Values.clusterTls.mode }} }
            - { name: URSULA_CLUSTER_CERTIFICATE, value: /etc/ursula/cluster-tls/tls.crt }
            - { name: URSULA_CLUSTER_KEY, value: /etc/ursula/cluster-tls/tls.key }
            - { name: URSULA_CLUSTER_CA, value: /etc/ursula/cluster-tls/ca.crt }
            {{- end }}
            {{- if .Values.operationsToken.existingSecret }}
            - { name: URSULA_OPERATIONS_TOKEN_FILE, value: /etc/ursula/operations/token }
            {{- end }}
            {{- with $node.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.store.existingSecret }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
          {{- end }}
          {{- include "ursula.container" $tier | nindent 10 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $node.volume.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ quote $node.volume.size }} }
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "ursula.tierMetadata" $tier }}
spec:
  podSelector:
    matchLabels: {{- include "ursula.selector" $tier | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 4438 }]
      from:
        - podSelector:
            matchLabels: {{- include "ursula.releaseSelector" . | nindent 14 }}
    - ports: [{ port: 4439 }]
{{- end }}
