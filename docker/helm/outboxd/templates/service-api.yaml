{{- /* One address for the REST API, which leads only to ready pods. */ -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "outboxd.apiServiceName" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "outboxd.labels" (list . (dict "app.kubernetes.io/component" "api")) | nindent 4 }}
  {{- with .Values.apiService.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.apiService.type }}
  selector: {{- include "outboxd.selectorLabels" . | nindent 4 }}
  ports:
    {{- /* The ServiceMonitor scrapes every port named http, and must not see a pod twice. */}}
    - name: api
      port: {{ .Values.http.port }}
      targetPort: http
      appProtocol: http
