{{/*
What the pod needs from Strimzi's KafkaConnect resource. outboxd reads the resource itself, as the
worker's file. Secrets and ConfigMaps are optional, and the release's own mounts and variables take
precedence, so that values which supply them in another way keep working.
*/}}

{{/* The KafkaConnect and KafkaConnector resources in a file's text, as JSON under "items". */}}
{{- define "outboxd.strimzi.resources" -}}
{{- $resources := list -}}
{{- range contains "KafkaConnect" . | ternary (regexSplit `(?m)^---.*$` . -1) list -}}
  {{- $document := fromYaml . -}}
  {{- range eq (toString $document.kind) "List" | ternary $document.items (list $document) | default list | compact -}}
    {{- if and (has .kind (list "KafkaConnect" "KafkaConnector")) .spec -}}
      {{- $resources = append $resources . -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- dict "items" $resources | toJson -}}
{{- end -}}

{{/* The spec of each different KafkaConnect resource in the release, as JSON under "items". */}}
{{- define "outboxd.strimzi.specs" -}}
{{- $specs := list -}}
{{- range include "outboxd.configFiles" . | fromYaml -}}
  {{- range (include "outboxd.strimzi.resources" . | fromJson).items -}}
    {{- if eq .kind "KafkaConnect" }}{{ $specs = append $specs .spec }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- dict "items" (uniq $specs) | toJson -}}
{{- end -}}

{{/* The spec of the only KafkaConnect resource, as JSON. Several could give one name two meanings. */}}
{{- define "outboxd.strimzi.spec" -}}
{{- $specs := (include "outboxd.strimzi.specs" . | fromJson).items -}}
{{- eq (len $specs) 1 | ternary (first $specs) dict | toJson -}}
{{- end -}}

{{/* The options in a file's text: the text itself, or those of its Strimzi resources. */}}
{{- define "outboxd.strimzi.options" -}}
{{- range (include "outboxd.strimzi.resources" . | fromJson).items -}}
  {{- list .spec.config (.spec.authentication).config | toJson -}}
{{- else -}}
  {{- . -}}
{{- end -}}
{{- end -}}

{{/* The names of the Secrets with the certificates and the login for the brokers, as a JSON list. */}}
{{- define "outboxd.strimzi.secretNames" -}}
{{- $names := list -}}
{{- range (include "outboxd.strimzi.specs" . | fromJson).items -}}
  {{- $login := .authentication | default dict -}}
  {{- $authorities := concat ((.tls).trustedCertificates | default list) ($login.tlsTrustedCertificates | default list) -}}
  {{- range list $login.passwordSecret $login.certificateAndKey $login.clientSecret | concat $authorities | compact -}}
    {{- $names = append $names .secretName -}}
  {{- end -}}
{{- end -}}
{{- compact $names | toJson -}}
{{- end -}}

{{/* The Connect container's variables, as a JSON list. */}}
{{- define "outboxd.strimzi.env" -}}
{{- $spec := include "outboxd.strimzi.spec" . | fromJson -}}
{{- $names := list "ADVERTISED_HOST_NAME" -}}
{{- range .Values.extraEnv }}{{ $names = append $names .name }}{{ end -}}
{{- $variables := list -}}
{{- /* They would hide those of extraEnvFrom, whose names the chart cannot know. */ -}}
{{- if not .Values.extraEnvFrom -}}
  {{- range concat (($spec.externalConfiguration).env | default list) ((($spec.template).connectContainer).env | default list) -}}
    {{- if not (or (has .name $names) (hasPrefix "OUTBOXD_" .name)) -}}
      {{- range pick (.valueFrom | default dict) "secretKeyRef" "configMapKeyRef" }}{{ $_ := set . "optional" true }}{{ end -}}
      {{- $_ := unset ((.valueFrom).resourceFieldRef | default dict) "containerName" -}}
      {{- $names = append $names .name -}}
      {{- $variables = append $variables . -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toJson $variables -}}
{{- end -}}

{{/* The Connect container's mounts that outboxd gets, each with its volume under "source", as a JSON list. */}}
{{- define "outboxd.strimzi.mounts" -}}
{{- $spec := include "outboxd.strimzi.spec" . | fromJson -}}
{{- $mounts := list -}}
{{- range ($spec.externalConfiguration).volumes -}}
  {{- $path := printf "/opt/kafka/external-configuration/%s" .name -}}
  {{- $mounts = append $mounts (dict "mountPath" $path "source" (omit . "name")) -}}
{{- end -}}
{{- range $mount := (($spec.template).connectContainer).volumeMounts -}}
  {{- range (($spec.template).pod).volumes -}}
    {{- if eq .name $mount.name -}}
      {{- $mounts = append $mounts (merge (dict "mountPath" (clean $mount.mountPath) "source" (omit . "name")) $mount) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- $options := list .Values.extraArgs (include "outboxd.strimzi.env" . | fromJsonArray) | toJson -}}
{{- range include "outboxd.configFiles" . | fromYaml -}}
  {{- $options = include "outboxd.strimzi.options" . | cat $options -}}
{{- end -}}

{{- $wanted := list -}}
{{- range $mount := $mounts -}}
  {{- /* Any other volume could keep the pod from starting, above all a claim that Connect holds. */ -}}
  {{- $isNamed := regexMatch (printf `%s([^\w.-]|$)` (regexQuoteMeta .mountPath)) $options -}}
  {{- $isWanted := or .source.secret .source.configMap (and $isNamed (not .source.persistentVolumeClaim)) -}}
  {{- range $.Values.extraVolumeMounts -}}
    {{- $own := printf "%s/" (clean .mountPath) -}}
    {{- $other := printf "%s/" $mount.mountPath -}}
    {{- if or (hasPrefix $own $other) (hasPrefix $other $own) }}{{ $isWanted = false }}{{ end -}}
  {{- end -}}
  {{- if $isWanted }}{{ $wanted = append $wanted $mount }}{{ end -}}
{{- end -}}
{{- toJson $wanted -}}
{{- end -}}

{{/*
The pod's "volumes" and "volumeMounts" for those mounts, as JSON. Kubernetes never updates a file that
is mounted with subPath, so such keys are projected into their directory instead, if that is free.
*/}}
{{- define "outboxd.strimzi.storage" -}}
{{- $mounts := include "outboxd.strimzi.mounts" . | fromJsonArray -}}
{{- $takenPaths := list "/" -}}
{{- range concat $mounts (.Values.extraVolumeMounts | default list) -}}
  {{- $takenPaths = append $takenPaths (clean .mountPath) -}}
{{- end -}}

{{- $byPath := dict -}}
{{- range $mounts -}}
  {{- $keys := .source.secret | default .source.configMap -}}
  {{- if $keys }}{{ $_ := set $keys "optional" true }}{{ end -}}
  {{- $directory := dir .mountPath -}}
  {{- if and .subPath $keys (not $keys.items) (not (has $directory $takenPaths)) -}}
    {{- $item := dict "key" .subPath "path" (base .mountPath) -}}
    {{- $projection := dict "name" ($keys.secretName | default $keys.name) "optional" true "items" (list $item) -}}
    {{- $sources := dig $directory "source" "projected" "sources" list $byPath -}}
    {{- $sources = dict (keys .source | first) $projection | append $sources -}}
    {{- $_ := set $byPath $directory (dict "mountPath" $directory "source" (dict "projected" (dict "sources" $sources))) -}}
  {{- else -}}
    {{- $_ := set $byPath .mountPath . -}}
  {{- end -}}
{{- end -}}

{{- $volumes := dict -}}
{{- $volumeMounts := list -}}
{{- range $byPath -}}
  {{- $name := printf "strimzi-%s" (toJson .source | sha256sum | trunc 10) -}}
  {{- $_ := set $volumes $name (merge (dict "name" $name) .source) -}}
  {{- $volumeMounts = append $volumeMounts (merge (dict "name" $name "readOnly" true) (pick . "mountPath" "subPath" "subPathExpr")) -}}
{{- end -}}
{{- /* `values` has no fixed order, which would replace the pods at every upgrade. */ -}}
{{- $sorted := list -}}
{{- range $volumes }}{{ $sorted = append $sorted . }}{{ end -}}
{{- dict "volumes" $sorted "volumeMounts" $volumeMounts | toJson -}}
{{- end -}}
