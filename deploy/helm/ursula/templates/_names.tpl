{{/* Names, labels and addresses. A template that concerns a tier takes (list $ "node") or (list $ "gateway"). */}}

{{- define "ursula.name" -}}
{{- contains "ursula" .Release.Name | ternary .Release.Name (printf "%s-ursula" .Release.Name) -}}
{{- end -}}

{{- define "ursula.tierName" -}}
{{- include "ursula.name" (first .) }}-{{ last . -}}
{{- end -}}

{{/* Selectors and volume claim templates cannot change, so these labels have no version. */}}
{{- define "ursula.releaseSelector" -}}
app.kubernetes.io/name: ursula
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "ursula.selector" -}}
{{ include "ursula.releaseSelector" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{/* The metadata of an object: (list $ COMPONENT NAME LABELS). Annotations may follow it. */}}
{{- define "ursula.metadata" -}}
{{- $ := first . -}}
{{- $own := include "ursula.selector" (list $ (index . 1)) | fromYaml -}}
{{- $_ := set $own "app.kubernetes.io/version" $.Chart.AppVersion -}}
{{- $_ = set $own "app.kubernetes.io/managed-by" $.Release.Service -}}
{{- $_ = set $own "helm.sh/chart" (printf "%s-%s" $.Chart.Name $.Chart.Version | replace "+" "_") -}}
metadata:
  name: {{ index . 2 }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- merge $own (index . 3) $.Values.commonLabels | toYaml | nindent 4 }}
{{- end -}}

{{- define "ursula.tierMetadata" -}}
{{- include "ursula.metadata" (list (first .) (last .) (include "ursula.tierName" .) dict) -}}
{{- end -}}

{{- define "ursula.serviceAccount" -}}
{{- (get (first .).Values (last .)).serviceAccount.name | default (include "ursula.tierName" .) -}}
{{- end -}}

{{- define "ursula.image" -}}
{{- with .Values.image -}}
{{- .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* The gRPC addresses of all nodes, separated by spaces. */}}
{{- define "ursula.peers" -}}
{{- $name := include "ursula.tierName" (list . "node") -}}
{{- range $ordinal := until (int .Values.node.replicas) -}}
{{- if $ordinal }} {{ end }}{{ $name }}-{{ $ordinal }}.{{ $name }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}:4438
{{- end -}}
{{- end -}}

{{- define "ursula.scheme" -}}
{{- if .Values.tls.existingSecret }}https{{ else }}http{{ end -}}
{{- end -}}

{{- define "ursula.clusterTls" -}}
{{- if .Values.clusterTls.existingSecret }}{{ .Values.clusterTls.mode }}{{ else }}off{{ end -}}
{{- end -}}

{{/* Not empty if the gateways check access tokens. */}}
{{- define "ursula.hasKeys" -}}
{{- $settings := .Values.gateway.settings -}}
{{- if or .Values.tokens.existingSecret $settings.token_keys $settings.token_providers }}keys{{ end -}}
{{- end -}}

{{/* Not empty if the gateways admit every client. */}}
{{- define "ursula.isOpen" -}}
{{- if not (or (include "ursula.hasKeys" .) .Values.tls.clientCaSecret) }}open{{ end -}}
{{- end -}}

{{/* The names under which clients reach the Service and the Ingress, separated by spaces. */}}
{{- define "ursula.hosts" -}}
{{- $name := include "ursula.name" . -}}
{{- $qualified := printf "%s.%s" $name .Release.Namespace -}}
{{- $name }} {{ $qualified }} {{ $qualified }}.svc {{ $qualified }}.svc.{{ .Values.clusterDomain -}}
{{- with .Values.gateway.ingress }}{{ if .enabled }} {{ .host }}{{ end }}{{ end -}}
{{- end -}}
