{{- define "outboxd.name" -}}
{{- .Values.nameOverride | default .Chart.Name | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{/* The name of the release's resources. A Service's name is limited to 63 characters. */}}
{{- define "outboxd.fullname" -}}
{{- $name := include "outboxd.name" . -}}
{{- $default := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) -}}
{{- .Values.fullnameOverride | default $default | replace "." "-" | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{- define "outboxd.apiServiceName" -}}
{{- include "outboxd.fullname" . | trunc 59 | trimSuffix "-" }}-api
{{- end -}}

{{- define "outboxd.selectorLabels" -}}
app.kubernetes.io/name: {{ include "outboxd.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* A resource's labels. Takes a list of the root context and the resource's own labels. */}}
{{- define "outboxd.labels" -}}
{{- $root := first . -}}
{{- $standard := dict
  "app.kubernetes.io/version" $root.Chart.AppVersion
  "app.kubernetes.io/managed-by" $root.Release.Service
  "helm.sh/chart" (printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_") -}}
{{- $selector := include "outboxd.selectorLabels" $root | fromYaml -}}
{{- mergeOverwrite $standard ($root.Values.commonLabels | default dict) (last . | default dict) $selector | toYaml -}}
{{- end -}}

{{/* A resource's name, namespace and labels. Takes the same list as outboxd.labels. */}}
{{- define "outboxd.metadata" -}}
name: {{ include "outboxd.fullname" (first .) | quote }}
namespace: {{ (first .).Release.Namespace | quote }}
labels: {{- include "outboxd.labels" . | nindent 2 }}
{{- end -}}

{{- define "outboxd.serviceAccountName" -}}
{{- $default := .Values.serviceAccount.create | ternary (include "outboxd.fullname" .) "default" -}}
{{- .Values.serviceAccount.name | default $default -}}
{{- end -}}

{{- define "outboxd.image" -}}
{{- $image := .Values.image -}}
{{- required "image.repository is not set; build the image with `make image`, push it to your registry, and set its name" $image.repository -}}
{{- if $image.digest }}@{{ $image.digest }}{{ else }}:{{ $image.tag | default .Chart.AppVersion }}{{ end -}}
{{- end -}}

{{/* A Kubernetes quantity, such as 256Mi, 1.5G or 100m, as a plain number. */}}
{{- define "outboxd.quantity" -}}
{{- $units := dict "n" 1e-9 "u" 1e-6 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18
  "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 "Ei" 1152921504606846976 -}}
{{- $unit := regexFind "[a-zA-Z]*$" (toString .) -}}
{{- mulf (toString . | trimSuffix $unit) (get $units $unit | default 1) -}}
{{- end -}}

{{/*
The container's resources. The default memory limit follows the formula in docs/operate/sizing.md. It counts
at least ten connectors, which leaves a small release room for audits and cleanup. Kubernetes rejects
a request above its limit, so the chart's own value gives way to the user's.
*/}}
{{- define "outboxd.resources" -}}
{{- $resources := deepCopy (.Values.resources | default dict) -}}
{{- $requests := $resources.requests | default dict -}}
{{- $limits := $resources.limits | default dict -}}
{{- $hasNoLimits := and (hasKey $resources "limits") (kindIs "invalid" $resources.limits) -}}
{{- if not (or $hasNoLimits (hasKey $limits "memory")) -}}
  {{- $connectors := include "outboxd.connectorFiles" . | fromYaml | len | max 10 -}}
  {{- $limit := printf "%dMi" (add 32 (.Values.memoryBudgetMiB | default 72) (mul 8 $connectors)) -}}
  {{- $isTooLow := gt (include "outboxd.quantity" ($requests.memory | default 0) | float64) (include "outboxd.quantity" $limit | float64) -}}
  {{- $_ := set $limits "memory" (ternary $requests.memory $limit $isTooLow) -}}
{{- end -}}
{{- /* The requests in values.yaml. */ -}}
{{- range $name, $default := dict "cpu" "100m" "memory" "64Mi" -}}
  {{- $limit := get $limits $name | default $default -}}
  {{- if and (eq (get $requests $name | toString) $default) (lt (include "outboxd.quantity" $limit | float64) (include "outboxd.quantity" $default | float64)) -}}
    {{- $_ := set $requests $name $limit -}}
  {{- end -}}
{{- end -}}
{{- range $field, $quantities := dict "requests" $requests "limits" $limits -}}
  {{- /* Kubernetes would read null as 0. */ -}}
  {{- range $name, $quantity := $quantities -}}
    {{- if or (kindIs "invalid" $quantity) (eq (toString $quantity) "") }}{{ $_ := unset $quantities $name }}{{ end -}}
  {{- end -}}
  {{- $_ := unset $resources $field -}}
  {{- if $quantities }}{{ $_ := set $resources $field $quantities }}{{ end -}}
{{- end -}}
{{- toYaml $resources -}}
{{- end -}}

{{- define "outboxd.affinity" -}}
{{- $selector := dict "matchLabels" (include "outboxd.selectorLabels" . | fromYaml) -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector -}}
{{- $rules := dict
  "required" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term))
  "preferred" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term))) -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) -}}
{{- if and (hasKey $rules .Values.podAntiAffinity) (not $affinity.podAntiAffinity) -}}
{{- $_ := set $affinity "podAntiAffinity" (get $rules .Values.podAntiAffinity) -}}
{{- end -}}
{{- toYaml $affinity -}}
{{- end -}}
