{{- if .Values.prometheusRule.enabled }}
{{- $values := .Values.prometheusRule }}
{{- $groups := ($values.rules | default (.Files.Get "files/alerts.yml") | fromYaml).groups }}
{{- if not $groups }}
  {{- fail "no alerting rules found; prometheusRule.rules must be the output of `outboxd alerts`, and if it is not set, the chart's files/alerts.yml must not be a broken symbolic link" }}
{{- end }}
{{- $scope := printf "job=%q,namespace=%q" (include "outboxd.fullname" .) .Release.Namespace }}
{{- $slots := list }}
{{- range regexFindAll `\bslot\.name"?\s*[=:]\s*["']?[a-z0-9_]+` (include "outboxd.connectorFiles" . | fromYaml | values | join "\n") -1 }}
  {{- $slots = regexFind `[a-z0-9_]+$` . | append $slots }}
{{- end }}
{{- $slotSelector := $values.slotSelector }}
{{- if and $slots (not $slotSelector) }}
  {{- $slotSelector = printf "slot_name=~%q" (uniq $slots | sortAlpha | join "|") }}
{{- end }}
{{- $allSlots := `slot_name=~".+"` }}
{{- $unknown := $values.disabled | default list }}
{{- range $group := $groups }}
  {{- $rules := list }}
  {{- range $rule := $group.rules }}
    {{- /* Restrict every series to this release, so that its alert labels do not reach another's alerts. */}}
    {{- $expr := replace `job="outboxd"` $scope $rule.expr }}
    {{- $expr = regexReplaceAll `\b(outboxd?_\w+)(\{|\[|\)|\s|$)` $expr (printf "${1}{%s}${2}" $scope) | replace "}{" "," }}
    {{- $lacksSlots := and (contains $allSlots $expr) (not $slotSelector) }}
    {{- $_ := set $rule "expr" (replace $allSlots ($slotSelector | default "") $expr) }}
    {{- /* An aggregation can drop the namespace, which Alertmanager routes by. */}}
    {{- $labels := mergeOverwrite (dict "namespace" $.Release.Namespace) ($rule.labels | default dict) ($values.alertLabels | default dict) }}
    {{- $_ := set $rule "labels" $labels }}
    {{- if and $values.runbooksUrl ($rule.annotations).runbook_url }}
      {{- $_ := set $rule.annotations "runbook_url" (printf "%s/%s" (trimSuffix "/" $values.runbooksUrl) (base $rule.annotations.runbook_url)) }}
    {{- end }}
    {{- if not (or $lacksSlots (has $rule.alert ($values.disabled | default list))) }}
      {{- $rules = append $rules $rule }}
    {{- end }}
    {{- $unknown = without $unknown $rule.alert }}
  {{- end }}
  {{- $_ := set $group "rules" $rules }}
{{- end }}
{{- if $unknown }}
  {{- fail (printf "prometheusRule.disabled: unknown alert %s; `outboxd alerts` prints the names" (join ", " $unknown)) }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "outboxd.metadata" (list . $values.labels) | nindent 2 }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
