{{- /*
Each configuration has its own ConfigMap, so a pod never sees a later one. Helm deletes what a release
no longer lists, so the ConfigMaps of the existing ReplicaSets are listed too. The annotation
helm.sh/resource-policy would keep them for ever, and makes `helm rollback` fail in Helm 3.
*/ -}}
{{- $configs := dict -}}
{{- range (lookup "apps/v1" "ReplicaSet" .Release.Namespace "").items -}}
  {{- $owner := .metadata.ownerReferences | default (list dict) | first -}}
  {{- range eq (toString $owner.name) (include "outboxd.fullname" $) | ternary .spec.template.spec.volumes list -}}
    {{- if and (eq .name "config") .configMap -}}
      {{- $existing := lookup "v1" "ConfigMap" $.Release.Namespace .configMap.name -}}
      {{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $existing) $.Release.Name -}}
        {{- $_ := set $configs .configMap.name (toYaml $existing.data) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $_ := set $configs (include "outboxd.configName" .) (include "outboxd.configFiles" .) -}}
{{- range $name, $data := $configs }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "outboxd.labels" (list $ dict) | nindent 4 }}
  annotations:
    {{- /* Argo CD renders without `lookup`. This delays its deletion until the rollout has succeeded. */}}
    argocd.argoproj.io/sync-options: PruneLast=true
data: {{- $data | nindent 2 }}
{{- end }}
