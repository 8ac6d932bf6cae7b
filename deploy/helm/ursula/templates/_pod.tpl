{{/* The parts of a pod that both tiers share. Each template takes (list $ "node") or (list $ "gateway"). */}}

{{/* Without the version of the chart, so that only a real change restarts pods. */}}
{{- define "ursula.podMetadata" -}}
{{- $tier := get (first .).Values (last .) -}}
{{- $checksum := include (printf "ursula.%s.toml" (last .)) (first .) | sha256sum -}}
labels: {{- merge (include "ursula.selector" . | fromYaml) $tier.podLabels | toYaml | nindent 2 }}
annotations: {{- merge (dict "checksum/config" $checksum) $tier.podAnnotations | toYaml | nindent 2 }}
{{- end -}}

{{/* The secrets of a tier by the name of their folder. `items` maps files to keys; a pod does not start while a key is missing. */}}
{{- define "ursula.secrets" -}}
{{- $values := (first .).Values -}}
{{- with $values.clusterTls.existingSecret }}
cluster-tls: { secret: {{ quote . }}, items: { tls.crt: tls.crt, tls.key: tls.key, ca.crt: ca.crt } }
{{- end }}
{{- with $values.operationsToken.existingSecret }}
operations: { secret: {{ quote . }}, items: { token: {{ quote $values.operationsToken.key }} } }
{{- end }}
{{- if eq (last .) "gateway" }}
{{- with $values.tls.existingSecret }}
tls: { secret: {{ quote . }}, items: { tls.crt: tls.crt, tls.key: tls.key } }
{{- end }}
{{- with $values.tls.clientCaSecret }}
client-ca: { secret: {{ quote . }}, items: { ca.crt: ca.crt } }
{{- end }}
{{- with $values.tokens.existingSecret }}
tokens: { secret: {{ quote . }}, items: { keys: {{ quote $values.tokens.key }} } }
{{- end }}
{{- end }}
{{- end -}}

{{- define "ursula.podSpec" -}}
{{- $ := first . -}}
{{- $tier := get $.Values (last .) -}}
{{- $selector := dict "matchLabels" (include "ursula.selector" . | fromYaml) -}}
serviceAccountName: {{ include "ursula.serviceAccount" . | quote }}
automountServiceAccountToken: false
{{- /* Their variables would begin with URSULA_NODE_, like settings. */}}
enableServiceLinks: false
securityContext: {{- toYaml $.Values.podSecurityContext | nindent 2 }}
{{- with $.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $key, $value := pick $tier "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ dict $key $value | toYaml }}
{{- end }}
{{- end }}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: {{ eq $tier.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
    {{- /* Otherwise a zone that is down counts as empty, and no pod may start in another one. */}}
    nodeTaintsPolicy: Honor
    labelSelector: {{- toYaml $selector | nindent 6 }}
affinity:
  {{- with $tier.nodeAffinity }}
  nodeAffinity: {{- toYaml . | nindent 4 }}
  {{- end }}
  podAntiAffinity:
    {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
    {{- if eq $tier.spread.machines "required" }}
    requiredDuringSchedulingIgnoredDuringExecution: {{- list $term | toYaml | nindent 6 }}
    {{- else }}
    preferredDuringSchedulingIgnoredDuringExecution: {{- list (dict "weight" 100 "podAffinityTerm" $term) | toYaml | nindent 6 }}
    {{- end }}
volumes:
  - name: config
    configMap: { name: {{ include "ursula.tierName" . }} }
  {{- /* For files of commands, such as `ursula debug bundle`. */}}
  - name: scratch
    emptyDir: { sizeLimit: 1Gi }
  {{- range $name, $source := include "ursula.secrets" . | fromYaml }}
  - name: {{ $name }}
    secret:
      secretName: {{ quote $source.secret }}
      defaultMode: {{ 0440 }}
      items:
        {{- range $path, $key := $source.items }}
        - { key: {{ quote $key }}, path: {{ $path }} }
        {{- end }}
  {{- end }}
  {{- with $tier.extraVolumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end -}}

{{- define "ursula.container" -}}
{{- $ := first . -}}
{{- $tier := get $.Values (last .) -}}
image: {{ include "ursula.image" $ | quote }}
imagePullPolicy: {{ $.Values.image.pullPolicy }}
workingDir: /tmp
{{- /* A process that cannot start says why in its last line. */}}
terminationMessagePolicy: FallbackToLogsOnError
resources: {{- toYaml $tier.resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- /* A node answers /health only after it has read its log. A restart would begin that again, so it gets eleven days. */}}
startupProbe:
  httpGet: { path: /health, port: operations }
  periodSeconds: 1
  timeoutSeconds: 2
  failureThreshold: {{ eq (last .) "node" | ternary "1000000" "120" }}
livenessProbe:
  httpGet: { path: /health, port: operations }
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: { path: /ready, port: operations }
  periodSeconds: 1
  timeoutSeconds: 2
  {{- /* A gateway has already waited for 2 s when it fails /ready, and its readers need another one. */}}
  failureThreshold: {{ eq (last .) "node" | ternary "3" "2" }}
{{- /* Whole folders, because a file that is mounted with subPath does not follow its secret. */}}
volumeMounts:
  {{- if eq (last .) "node" }}
  - { name: data, mountPath: /var/lib/ursula }
  {{- end }}
  - { name: config, mountPath: /etc/ursula/config, readOnly: true }
  - { name: scratch, mountPath: /tmp }
  {{- range $name, $_ := include "ursula.secrets" . | fromYaml }}
  - { name: {{ $name }}, mountPath: /etc/ursula/{{ $name }}, readOnly: true }
  {{- end }}
  {{- with $tier.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end -}}
