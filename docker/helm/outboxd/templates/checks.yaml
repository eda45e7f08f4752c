{{- /*
Renders nothing. Refuses files that depend on the machine where they were written, such as those of
`outboxd init`. Strimzi's resources are left out, because they were written for a pod. The messages
name options, but quote no value that could be a secret.
*/ -}}
{{- $pod := (include (print .Template.BasePath "/deployment.yaml") . | fromYaml).spec.template.spec -}}
{{- $container := first $pod.containers -}}
{{- $provided := .Values.provided | default list -}}

{{- /* What the pod has. The runtime, the image and the webhooks of workload identity add some. */ -}}
{{- $variables := concat $provided (list "HOME" "HOSTNAME" "PATH") -}}
{{- range $container.env }}{{ $variables = append $variables .name }}{{ end -}}
{{- $injected := `^(AWS|AZURE|KUBERNETES)_` -}}
{{- $paths := concat $provided (list "/etc/ssl/certs" "/usr/share/ca-certificates" "/var/run/secrets") -}}
{{- range $container.volumeMounts -}}
  {{- if ne .name "config" }}{{ $paths = append $paths .mountPath }}{{ end -}}
{{- end -}}
{{- $files := include "outboxd.configFiles" . | fromYaml -}}
{{- range keys $files }}{{ $paths = append $paths (print "/etc/outboxd/" .) }}{{ end -}}
{{- $hasLocalServer := or (has "localhost" $provided) $pod.initContainers -}}

{{- $addressOption := `(^|\.)(database\.hostname|bootstrap\.servers|rabbitmq\.url|account\.endpoint|schema\.registry\.url)$` -}}
{{- $localAddress := `(?i)(^|[/@, ])(localhost|127(\.\d+){3}|\[?::1\]?)([:/, ]|$)` -}}
{{- $fileOption := `(\.ssl(rootcert|cert|key)|\.ssl\.(trust|key)store|(^|\.)ssl\.\w+\.location|\.login\.file|\.cosmos\.certificate|\.serverCertificate)$` -}}
{{- $unusedOption := `^(listeners|admin\.listeners|schema\.history|database\.history)\.` -}}
{{- $arguments := .Values.extraArgs | default list | join " " -}}

{{- /* The options of properties, JSON and YAML files that no --set overrides. */ -}}
{{- $options := list -}}
{{- $assignment := `^\s*"?(\w[\w.-]*)"?\s*[=:]\s*["']?(.*?)["']?,?\s*$` -}}
{{- range $file, $text := $files -}}
  {{- if not (include "outboxd.strimzi.resources" $text | fromJson).items -}}
    {{- range splitList "\n" $text -}}
      {{- $key := regexReplaceAll $assignment . "${1}" -}}
      {{- $isOverridden := regexMatch (printf `(^|[ =])%s=` (regexQuoteMeta $key)) $arguments -}}
      {{- if and (regexMatch $assignment .) (not $isOverridden) (not (regexMatch $unusedOption $key)) -}}
        {{- $options = append $options (dict "file" $file "key" $key "value" (regexReplaceAll $assignment . "${2}")) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- $problems := list -}}
{{- range $options -}}
  {{- $place := printf "%s: %s" .file .key -}}

  {{- if eq .value "<set this line>" -}}
    {{- $problems = printf "%s is a question that `outboxd init` left open. Answer it as the comment above it says." $place | append $problems -}}
  {{- end -}}

  {{- /* The chart cannot know the variables of extraEnvFrom. */ -}}
  {{- range regexFindAll `\$\{env:\w+\}` .value -1 -}}
    {{- $name := trimPrefix "${env:" . | trimSuffix "}" -}}
    {{- if not (or $container.envFrom (has $name $variables) (regexMatch $injected $name)) -}}
      {{- $fix := printf "extraEnv: [{name: %s, valueFrom: {secretKeyRef: {name: SECRET, key: KEY}}}]" $name -}}
      {{- $problems = printf "%s needs the variable %s, which the pod lacks. Put its value in a Secret, and set %s" $place $name $fix | append $problems -}}
    {{- end -}}
  {{- end -}}

  {{- if and (regexMatch $addressOption .key) (regexMatch $localAddress .value) (not $hasLocalServer) -}}
    {{- $problems = printf "%s names localhost, which in a pod is the pod itself. Use the server's address in the cluster." $place | append $problems -}}
  {{- end -}}

  {{- $needed := list -}}
  {{- range regexFindAll `\$\{(dir|file):[^:}$]+:` .value -1 -}}
    {{- $needed = index (splitList ":" .) 1 | append $needed -}}
  {{- end -}}
  {{- /* "system" and "probe" select the system's CAs, and a host that is a path is a socket's directory. */ -}}
  {{- $isFile := and (regexMatch $fileOption .key) (not (regexMatch `^(system|probe|)$|\$\{|-----` .value)) -}}
  {{- if or $isFile (and (eq .key "database.hostname") (hasPrefix "/" .value)) -}}
    {{- $needed = trimPrefix "file:" .value | append $needed -}}
  {{- end -}}
  {{- range $path := $needed -}}
    {{- $isMounted := false -}}
    {{- range $paths -}}
      {{- /* A directory can also be made of single mounted files. */ -}}
      {{- $mount := print (clean .) "/" -}}
      {{- $wanted := print (clean $path) "/" -}}
      {{- $isMounted = or $isMounted (hasPrefix $mount $wanted) (hasPrefix $wanted $mount) -}}
    {{- end -}}
    {{- if not $isMounted -}}
      {{- $problems = printf "%s needs %s, which the pod lacks. Put it in a Secret, set secrets.NAME.secretName, and use its path under /run/secrets/NAME." $place $path | append $problems -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- with $problems -}}
  {{- fail (printf "the configuration would not work in a pod:\n- %s\nIf the image or a webhook supplies a variable, a path or localhost, add it to the list `provided`." (join "\n- " .)) -}}
{{- end -}}
