{{/* Refuses values that the schema cannot judge: combinations, and changes of a running cluster. */}}

{{- define "ursula.checkValues" -}}
{{- $values := .Values -}}
{{- $gateway := $values.gateway -}}
{{- if not $values.image.repository -}}
  {{- fail "image.repository is required: build the target `ursula` of the Dockerfile, and push it to a registry of yours" -}}
{{- end -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,43}$" (include "ursula.name" .)) -}}
  {{- fail "the release needs another name: at most 37 letters, digits and hyphens, beginning with a letter" -}}
{{- end -}}
{{- if le (include "ursula.quantity" (list $values.node.volume.size 1) | int64) 5368709120 -}}
  {{- fail "node.volume.size must be above 5Gi: a node keeps 4 GiB of log, and 1 GiB free" -}}
{{- end -}}
{{- range $tier, $least := dict "node" "1Gi" "gateway" "512Mi" -}}
  {{- if lt (include "ursula.memoryBytes" (get $values $tier).resources | int64) (include "ursula.quantity" (list $least 1) | int64) -}}
    {{- fail (printf "%s.resources needs at least %s of memory" $tier $least) -}}
  {{- end -}}
  {{- with (get $values $tier).serviceAccount -}}
    {{- if not (or .create .name) }}{{ fail (printf "%s.serviceAccount.name is required without create" $tier) }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- if and (include "ursula.isOpen" .) (or $gateway.ingress.enabled (ne $gateway.service.type "ClusterIP")) (not $values.tokens.allowOpen) -}}
  {{- fail "clients outside of Kubernetes could read and delete all streams: set tokens.existingSecret, or tokens.allowOpen" -}}
{{- end -}}
{{- if and $values.tls.clientCaSecret (not $values.tls.existingSecret) }}{{ fail "tls.clientCaSecret needs tls.existingSecret" }}{{ end -}}
{{- if and $gateway.ingress.enabled (not $gateway.ingress.host) }}{{ fail "gateway.ingress.host is required for an Ingress" }}{{ end -}}
{{- if and $gateway.settings.webhook_hosts (not $gateway.settings.public_url) -}}
  {{- fail "gateway.settings.webhook_hosts needs gateway.settings.public_url" -}}
{{- end -}}
{{- if gt (int $gateway.autoscaling.minReplicas) (int $gateway.autoscaling.maxReplicas) -}}
  {{- fail "gateway.autoscaling.minReplicas is above maxReplicas" -}}
{{- end -}}
{{- range $key, $value := omit $values.store "url" "allowNone" "previousUrl" -}}
  {{- if and $value (not $values.store.url) }}{{ fail (printf "store.%s needs store.url" $key) }}{{ end -}}
{{- end -}}
{{- range $ordinal := until (int $values.node.replicas) -}}
  {{- $pod := printf "%s-%d" (include "ursula.tierName" (list $ "node")) $ordinal -}}
  {{- if has $pod $values.node.removedPods -}}
    {{- fail (printf "node.removedPods names %s, which node.replicas includes: only the last pods can go, and growth needs an empty list" $pod) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Names all risks that no value accepts. A pod would refuse most of them too, but only after it has replaced a running one. */}}
{{- define "ursula.checkRisks" -}}
{{- $values := .Values -}}
{{- $risks := list -}}
{{- if not (or $values.store.url $values.store.allowNone) -}}
  {{- $risks = append $risks "there would be no backup, and history would fill the volumes: set store.url, or accept that with store.allowNone=true" -}}
{{- end -}}
{{- if not (or (include "ursula.hasKeys" .) $values.gateway.settings.without_tokens) -}}
  {{- $risks = append $risks "every client of a gateway could read, write and delete all streams: set tokens.existingSecret, or accept that with gateway.settings.without_tokens=true" -}}
{{- end -}}
{{- if not (or $values.tls.existingSecret $values.gateway.settings.without_tls) -}}
  {{- $risks = append $risks "the network could read the events and tokens of clients: set tls.existingSecret, or gateway.settings.without_tls=true if a proxy terminates TLS or the network is trusted" -}}
{{- end -}}
{{- if not (or (eq (include "ursula.clusterTls" .) "required") $values.node.settings.without_tls) -}}
  {{- $risks = append $risks "every pod that reaches a node could read, write and delete all streams: set clusterTls.existingSecret with clusterTls.mode=required, or accept that with node.settings.without_tls=true" -}}
{{- end -}}
{{- with $risks }}{{ fail (printf "these values need a choice:\n- %s" (join "\n- " .)) }}{{ end -}}
{{- end -}}

{{/* What the next upgrade compares its values with. The ConfigMap of the nodes keeps it, because `kubectl scale` does not change that. */}}
{{- define "ursula.installed" -}}
{{- $node := .Values.node -}}
{{- dict "replicas" $node.replicas "groups" $node.groups "store" .Values.store.url "clusterDomain" .Values.clusterDomain
  "clusterTls" (include "ursula.clusterTls" .) "removedPods" $node.removedPods | toJson -}}
{{- end -}}

{{/* `lookup` finds nothing in `helm template`, so this refuses nothing there. */}}
{{- define "ursula.checkUpgrade" -}}
{{- $node := .Values.node -}}
{{- $name := include "ursula.tierName" (list . "node") -}}
{{- $replicas := int $node.replicas -}}
{{- $now := include "ursula.installed" . | fromJson -}}
{{- $before := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "metadata" "annotations" "ursula/installed" (toJson $now) | fromJson -}}
{{- if ne (int $before.groups) (int $now.groups) -}}
  {{- fail (printf "node.groups must stay %v: only a restore into a new cluster changes the number of groups. If the cluster has never formed, uninstall the release and delete its volumes" $before.groups) -}}
{{- end -}}
{{- if ne $before.clusterDomain $now.clusterDomain -}}
  {{- fail (printf "clusterDomain must stay %s: the cluster knows its nodes by these names. If it has never formed, uninstall the release and delete its volumes" $before.clusterDomain) -}}
{{- end -}}
{{- if and $before.store (ne $before.store $now.store) (ne $before.store (.Values.store.previousUrl | default "")) -}}
  {{- fail (printf "store.url must stay %[1]s: the history of the streams is there. If nothing was stored there, or all of it is copied, also set store.previousUrl=%[1]s. For a restore, uninstall the release and delete its volumes" $before.store) -}}
{{- end -}}
{{- if has (list $before.clusterTls $now.clusterTls) (list (list "off" "required") (list "required" "off")) -}}
  {{- fail "restarted pods could not reach the others: first upgrade with clusterTls.existingSecret, clusterTls.mode=optional and node.settings.without_tls=true" -}}
{{- end -}}

{{- /* Volumes outlive a release, so they also tell a new installation how many nodes the cluster has. */ -}}
{{- $claims := list -}}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}{{ $claims = append $claims .metadata.name }}{{ end -}}
{{- range $ordinal := until 99 -}}
  {{- $pod := printf "%s-%d" $name $ordinal -}}
  {{- $hasVolume := has (printf "data-%s" $pod) $claims -}}
  {{- if and (ge $ordinal $replicas) (or (lt $ordinal (int $before.replicas)) $hasVolume) (not (has $pod $node.removedPods)) -}}
    {{- fail (printf "node.replicas=%d leaves out %s, and groups may lose their quorum: run `ursula cluster remove-node` for its node, then add the pod to node.removedPods; or raise node.replicas" $replicas $pod) -}}
  {{- end -}}
  {{- /* Any other volume may belong to a member, as after `helm rollback`. */ -}}
  {{- if and (lt $ordinal $replicas) (has $pod $before.removedPods) $hasVolume -}}
    {{- fail (printf "%s would start on the volume of a removed node: delete the PersistentVolumeClaim data-%s first" $pod $pod) -}}
  {{- end -}}
{{- end -}}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- $claim := (first .spec.volumeClaimTemplates).spec -}}
  {{- $sameSize := eq (include "ursula.quantity" (list $claim.resources.requests.storage 1)) (include "ursula.quantity" (list $node.volume.size 1)) -}}
  {{- if not (and $sameSize (eq ($claim.storageClassName | default "") $node.volume.storageClass)) -}}
    {{- fail (printf "node.volume cannot change in a StatefulSet: run `kubectl delete statefulset %s --cascade=orphan`, which keeps the pods, and upgrade again. Only new volumes get the new values" $name) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
