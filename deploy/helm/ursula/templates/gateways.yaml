{{- /* The gateways: their settings, their Deployment and its autoscaler, and the ways in for clients. */ -}}
{{- $tier := list . "gateway" -}}
{{- $gateway := .Values.gateway -}}
{{- $name := include "ursula.name" . -}}
apiVersion: v1
kind: ConfigMap
{{ include "ursula.tierMetadata" $tier }}
data:
  gateway.toml: | {{- include "ursula.gateway.toml" . | trim | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
{{ include "ursula.tierMetadata" $tier }}
spec:
  {{- if not $gateway.autoscaling.enabled }}
  replicas: {{ $gateway.replicas }}
  {{- else if .Release.IsInstall }}
  {{- /*
  The autoscaler raises the first gateway to its minimum after 15 s, and Helm fails if that happens just as its wait ends. So the wait
  outlasts it. With `replicas` instead, upgrades and rollbacks would undo the work of the autoscaler.
  */}}
  minReadySeconds: 20
  {{- end }}
  strategy:
    type: RollingUpdate
    rollingUpdate: { maxUnavailable: 0, maxSurge: 25% }
  selector:
    matchLabels: {{- include "ursula.selector" $tier | nindent 6 }}
  template:
    metadata: {{- include "ursula.podMetadata" $tier | nindent 6 }}
    spec:
      {{- include "ursula.podSpec" $tier | nindent 6 }}
      terminationGracePeriodSeconds: {{ div (add $gateway.settings.drain_delay_ms $gateway.settings.drain_timeout_ms) 1000 | add 10 }}
      containers:
        - name: gateway
          command: [ursula, gateway, --config, /etc/ursula/config/gateway.toml]
          ports:
            - { name: clients, containerPort: 4437 }
            - { name: operations, containerPort: 4436 }
          {{- with concat (include "ursula.variables" $tier | fromYamlArray) $gateway.extraEnv }}
          env: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- include "ursula.container" $tier | nindent 10 }}
---
apiVersion: v1
kind: Service
{{ include "ursula.metadata" (list . "gateway" $name dict) }}
  {{- with $gateway.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $gateway.service.type }}
  {{- range $key, $value := pick $gateway.service "loadBalancerClass" "loadBalancerSourceRanges" }}
  {{- if $value }}{{ dict $key $value | toYaml | nindent 2 }}{{ end }}
  {{- end }}
  selector: {{- include "ursula.selector" $tier | nindent 4 }}
  ports:
    - { name: clients, port: {{ $gateway.service.port }}, targetPort: clients, appProtocol: {{ include "ursula.scheme" . }} }
{{- if $gateway.autoscaling.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
{{ include "ursula.tierMetadata" $tier }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: {{ include "ursula.tierName" $tier }} }
  minReplicas: {{ $gateway.autoscaling.minReplicas }}
  maxReplicas: {{ $gateway.autoscaling.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: { type: Utilization, averageUtilization: {{ $gateway.autoscaling.cpuPercent }} }
  behavior:
    {{- /* The live readers of a gateway that stops all reconnect to the others. */}}
    scaleDown:
      policies: [{ type: Pods, value: 1, periodSeconds: 60 }]
{{- end }}
{{- with $gateway.ingress }}
{{- if .enabled }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
{{ include "ursula.metadata" (list $ "gateway" $name dict) }}
  {{- with .annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- if .tlsSecret }}
  tls:
    - { hosts: [{{ quote .host }}], secretName: {{ quote .tlsSecret }} }
  {{- end }}
  rules:
    - host: {{ quote .host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: { name: {{ $name }}, port: { name: clients } }
{{- end }}
{{- end }}
