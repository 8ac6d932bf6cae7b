{{/* The configuration files of both tiers, and the settings that follow from their resources. */}}

{{/* A quantity of Kubernetes in thousandths for CPUs, (list "500m" 1000), or in bytes, (list "2Gi" 1). */}}
{{- define "ursula.quantity" -}}
{{- $text := first . | toJson | trimAll "\"" -}}
{{- $unit := regexFind "[A-Za-z]*$" $text -}}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- mulf (trimSuffix $unit $text) (get $units $unit) (last .) | int64 -}}
{{- end -}}

{{/* These two take `resources`. */}}
{{- define "ursula.millicores" -}}
{{- include "ursula.quantity" (list (dig "limits" "cpu" "" . | default .requests.cpu) 1000) -}}
{{- end -}}

{{- define "ursula.memoryBytes" -}}
{{- include "ursula.quantity" (list (dig "limits" "memory" "" . | default .requests.memory) 1) -}}
{{- end -}}

{{/* Helm reads whole numbers as floats, and its toToml would write them so. JSON does not, and its scalars are valid TOML. */}}
{{- define "ursula.tomlValue" -}}
{{- if kindIs "map" . -}}
  {{- $pairs := list -}}
  {{- range $key, $value := . }}{{ $pairs = append $pairs (printf "%s = %s" (toJson $key) (include "ursula.tomlValue" $value)) }}{{ end -}}
  {{- printf "{ %s }" (join ", " $pairs) -}}
{{- else if kindIs "slice" . -}}
  {{- $items := list -}}
  {{- range . }}{{ $items = append $items (include "ursula.tomlValue" .) }}{{ end -}}
  {{- printf "[%s]" (join ", " $items) -}}
{{- else -}}
  {{- toJson . -}}
{{- end -}}
{{- end -}}

{{/* Takes (list $ SETTINGS OVERRIDES), and adds the settings that both tiers have. */}}
{{- define "ursula.toml" -}}
{{- $ := first . -}}
{{- $settings := index . 1 -}}
{{- if $.Values.clusterTls.existingSecret -}}
  {{- $_ := set $settings "cluster_tls" $.Values.clusterTls.mode -}}
  {{- $_ = set $settings "cluster_certificate" "/etc/ursula/cluster-tls/tls.crt" -}}
  {{- $_ = set $settings "cluster_key" "/etc/ursula/cluster-tls/tls.key" -}}
  {{- $_ = set $settings "cluster_ca" "/etc/ursula/cluster-tls/ca.crt" -}}
{{- end -}}
{{- if $.Values.operationsToken.existingSecret -}}
  {{- $_ := set $settings "operations_token_file" "/etc/ursula/operations/token" -}}
{{- end -}}
{{- range $key, $value := omit (last .) "without_tls" "without_tokens" "allowed_hosts" "memory_bytes" "slow_request_ms" -}}
  {{- $_ := set $settings $key $value -}}
{{- end -}}
{{- range $key, $value := $settings -}}
{{ $key }} = {{ include "ursula.tomlValue" $value }}
{{ end -}}
{{- end -}}

{{/*
The settings that are variables, for (list $ "node") or (list $ "gateway"). Variables change together with the image. The file changes
at once, so during an upgrade from 0.5.0, which refuses these settings, a container that restarts would fail.
*/}}
{{- define "ursula.variables" -}}
{{- $ := first . -}}
{{- $tier := last . -}}
{{- $settings := pick (get $.Values $tier).settings "without_tls" "without_tokens" "allowed_hosts" "memory_bytes" "slow_request_ms" -}}
{{- /* A process sees its limit of memory, but not its request. */ -}}
{{- $resources := (get $.Values $tier).resources -}}
{{- if not (or $settings.memory_bytes (dig "limits" "memory" "" $resources)) -}}
  {{- $_ := set $settings "memory_bytes" (include "ursula.memoryBytes" $resources | int64) -}}
{{- end -}}
{{- if and (eq $tier "gateway") (not (include "ursula.hasKeys" $)) -}}
  {{- $_ := set $settings "allowed_hosts" (concat (include "ursula.hosts" $ | splitList " ") ($settings.allowed_hosts | default list)) -}}
{{- end -}}
{{- range $key, $value := $settings }}
- { name: {{ printf "URSULA_%s_%s" $tier $key | upper }}, value: {{ toJson $value | quote }} }
{{- end }}
{{- end -}}

{{/* `cores` has the rule of its default, which without a CPU limit would follow the processors of the machine. */}}
{{- define "ursula.node.toml" -}}
{{- $node := .Values.node -}}
{{- $most := min (div (mul (include "ursula.millicores" $node.resources) 3) 4000) (div $node.groups 2) -}}
{{- $cores := 1 -}}
{{- range $power := list 2 4 8 16 32 64 128 }}{{ if le $power $most }}{{ $cores = $power }}{{ end }}{{ end -}}
{{- $settings := dict
  "listen" (printf "%s:4438" .Values.listenAddress)
  "operations_listen" (printf "%s:4439" .Values.listenAddress)
  "data_dir" "/var/lib/ursula"
  "peers" (include "ursula.peers" . | splitList " ")
  "groups" $node.groups
  "cores" $cores
-}}
{{- with .Values.store -}}
  {{- $store := dict "store" .url "store_region" .region "store_endpoint" .endpoint "store_path_style" .pathStyle "store_encryption" .encryption -}}
  {{- range $key, $value := $store }}{{ if $value }}{{ $_ := set $settings $key $value }}{{ end }}{{ end -}}
{{- end -}}
{{- include "ursula.toml" (list . $settings $node.settings) -}}
{{- end -}}

{{/*
A gateway learns all nodes from any one. It gets the three that always exist, so that growth restarts no gateway.
Its threads can use the whole CPU request: otherwise the autoscaler would never see its target.
*/}}
{{- define "ursula.gateway.toml" -}}
{{- $gateway := .Values.gateway -}}
{{- $millicores := include "ursula.millicores" $gateway.resources -}}
{{- $settings := dict
  "listen" (printf "%s:4437" .Values.listenAddress)
  "operations_listen" (printf "%s:4436" .Values.listenAddress)
  "nodes" (slice (include "ursula.peers" . | splitList " ") 0 3)
  "threads" (div (add $millicores 999) 1000 | max 1 | min 256)
  "fold_threads" (div $millicores 4000 | max 1 | min 256)
-}}
{{- if .Values.tls.existingSecret -}}
  {{- $_ := set $settings "tls_certificate" "/etc/ursula/tls/tls.crt" -}}
  {{- $_ = set $settings "tls_key" "/etc/ursula/tls/tls.key" -}}
{{- end -}}
{{- if .Values.tls.clientCaSecret }}{{ $_ := set $settings "tls_client_ca" "/etc/ursula/client-ca/ca.crt" }}{{ end -}}
{{- $overrides := deepCopy $gateway.settings -}}
{{- if .Values.tokens.existingSecret -}}
  {{- $_ := set $overrides "token_keys" (prepend ($overrides.token_keys | default list) "/etc/ursula/tokens/keys") -}}
{{- end -}}
{{- include "ursula.toml" (list . $settings $overrides) -}}
{{- end -}}
