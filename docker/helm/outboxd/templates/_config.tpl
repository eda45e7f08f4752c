{{/* A map of options as JSON, with every value a string and without the null ones. */}}
{{- define "outboxd.options" -}}
{{- $options := dict -}}
{{- range $key, $value := . -}}
  {{- if kindIs "string" $value -}}
    {{- $_ := set $options $key $value -}}
  {{- else if not (kindIs "invalid" $value) -}}
    {{- /* toString would write 1000000 as 1e+06. */ -}}
    {{- $_ := set $options $key (toJson $value) -}}
  {{- end -}}
{{- end -}}
{{- toJson $options -}}
{{- end -}}

{{/* The text of each connector's file, by file name, as YAML. */}}
{{- define "outboxd.connectorFiles" -}}
{{- $files := dict -}}
{{- range $name, $connector := .Values.connectors -}}
  {{- if kindIs "string" $connector -}}
    {{- $_ := set $files (printf "%s.conf" $name) $connector -}}
  {{- else if $connector -}}
    {{- $options := include "outboxd.options" $connector | fromJson -}}
    {{- $file := dict "name" ($options.name | default $name) "config" $options -}}
    {{- $_ := set $files (printf "%s.json" $name) (toPrettyJson $file) -}}
  {{- end -}}
{{- end -}}
{{- if not (or $files .Values.http.registration (include "outboxd.hasConfigTopic" .)) -}}
  {{- required "connectors is empty; add a connector to your values, pass a file with --set-file connectors.NAME=FILE, or give the worker a config.storage.topic" "" -}}
{{- end -}}
{{- toYaml $files -}}
{{- end -}}

{{/* The text of the worker file. */}}
{{- define "outboxd.workerFile" -}}
{{- if kindIs "string" .Values.worker -}}
{{- .Values.worker -}}
{{- else -}}
{{- range $key, $value := include "outboxd.options" .Values.worker | fromJson -}}
{{ $key }}={{ $value | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r" }}
{{ end -}}
{{- end -}}
{{- end -}}

{{/* Not empty if the worker names a config topic, as an option or in Strimzi's field for it. */}}
{{- define "outboxd.hasConfigTopic" -}}
{{- include "outboxd.workerFile" . | regexFind `config\.storage\.topic|configStorageTopic` -}}
{{- end -}}

{{/* The ConfigMap's data. */}}
{{- define "outboxd.configFiles" -}}
{{- $files := include "outboxd.connectorFiles" . | fromYaml -}}
{{- with include "outboxd.workerFile" . -}}
  {{- $_ := set $files "worker.properties" . -}}
{{- end -}}
{{- toYaml $files -}}
{{- end -}}

{{/* The ConfigMap's name. outboxd reads its configuration only at startup, so a change must replace the pods. */}}
{{- define "outboxd.configName" -}}
{{ include "outboxd.fullname" . }}-{{ include "outboxd.configFiles" . | sha256sum | trunc 10 }}
{{- end -}}

{{/* The value of OUTBOXD_CONFIG, which is empty for a worker without files. */}}
{{- define "outboxd.connectorPaths" -}}
{{- with include "outboxd.connectorFiles" . | fromYaml | keys -}}
/etc/outboxd/{{ sortAlpha . | join ":/etc/outboxd/" }}
{{- end -}}
{{- end -}}

{{/*
The Secrets and ConfigMaps for Strimzi's config providers, by volume name, as YAML: those that the
configuration refers to, those with a KafkaConnect resource's credentials, and those in
.Values.providers. A name that is used with two namespaces is left out, because one volume would
answer for both.
*/}}
{{- define "outboxd.providerVolumes" -}}
{{- $files := include "outboxd.configFiles" . | fromYaml | values -}}
{{- $text := concat $files (.Values.extraArgs | default list) | join "\n" -}}
{{- $volumes := dict -}}
{{- range $kind, $class := dict "secrets" "KubernetesSecret" "configmaps" "KubernetesConfigMap" -}}
  {{- $providers := list $kind (printf "strimzi%s" $kind) -}}
  {{- range regexFindAll (printf `config\.providers\.[\w-]+\.class\W+io\.strimzi\.kafka\.%s` $class) $text -1 -}}
    {{- $providers = index (splitList "." .) 2 | append $providers -}}
  {{- end -}}
  {{- $namespaces := dict -}}
  {{- range regexFindAll (printf "\\$\\{(%s):([a-z0-9][a-z0-9.-]*/)?[a-z0-9][a-z0-9.-]*:" (join "|" $providers)) $text -1 -}}
    {{- $path := index (splitList ":" .) 1 -}}
    {{- $namespace := contains "/" $path | ternary (dir $path) $.Release.Namespace -}}
    {{- $_ := set $namespaces (base $path) (append (get $namespaces (base $path) | default list) $namespace | uniq) -}}
  {{- end -}}
  {{- $names := get ($.Values.providers | default dict) $kind | default list -}}
  {{- if eq $kind "secrets" -}}
    {{- range include "outboxd.strimzi.secretNames" $ | fromJsonArray -}}
      {{- if not (hasKey $namespaces .) }}{{ $names = append $names . }}{{ end -}}
    {{- end -}}
  {{- end -}}
  {{- range $name, $used := $namespaces -}}
    {{- if eq (len $used) 1 }}{{ $names = append $names $name }}{{ end -}}
  {{- end -}}
  {{- range $names -}}
    {{- $_ := set $volumes (printf "%s-%s" $kind (sha256sum . | trunc 10)) (dict "kind" $kind "name" .) -}}
  {{- end -}}
{{- end -}}
{{- toYaml $volumes -}}
{{- end -}}
