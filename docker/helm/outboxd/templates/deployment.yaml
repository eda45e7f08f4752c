{{- $strimzi := include "outboxd.strimzi.storage" . | fromJson -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "outboxd.metadata" (list . dict) | nindent 2 }}
  {{- with .Values.deploymentAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  replicas: {{ .Values.replicaCount }}
  minReadySeconds: {{ .Values.minReadySeconds }}
  strategy:
    {{- if .Values.strategy }}
    {{- toYaml .Values.strategy | nindent 4 }}
    {{- else if eq .Values.podAntiAffinity "required" }}
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
    {{- else }}
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
    {{- end }}
  selector:
    matchLabels: {{- include "outboxd.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "outboxd.labels" (list . .Values.podLabels) | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "outboxd.serviceAccountName" . | quote }}
      automountServiceAccountToken: {{ .Values.automountServiceAccountToken }}
      {{- /* Otherwise, a Service named outboxd-http would define OUTBOXD_HTTP_* variables. */}}
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.podSecurityContext }}
      securityContext: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with include "outboxd.affinity" . | fromYaml }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- range $field := list "imagePullSecrets" "priorityClassName" "nodeSelector" "tolerations" "topologySpreadConstraints" "initContainers" }}
      {{- with get $.Values $field }}
      {{ $field }}: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      containers:
        - name: outboxd
          image: {{ include "outboxd.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if .Values.idle }}
          {{- /* As process 1, sleep itself would ignore SIGTERM. */}}
          command: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
          {{- else }}
          args: {{- prepend (.Values.extraArgs | default list) "run" | toYaml | nindent 12 }}
          {{- end }}
          env:
            - name: OUTBOXD_CONFIG
              value: {{ include "outboxd.connectorPaths" . | quote }}
            {{- if include "outboxd.workerFile" . }}
            - name: OUTBOXD_WORKER
              value: /etc/outboxd/worker.properties
            {{- end }}
            {{- if or .Values.http.registration (include "outboxd.hasConfigTopic" .) }}
            {{- /* The pod's host name, which would be the worker_id, does not resolve. */}}
            - name: ADVERTISED_HOST_NAME
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            {{- end }}
            - name: OUTBOXD_HTTP_HOST
              value: {{ .Values.http.host | quote }}
            - name: OUTBOXD_HTTP_PORT
              value: {{ .Values.http.port | quote }}
            {{- if .Values.http.registration }}
            - name: OUTBOXD_HTTP_REGISTRATION
              value: "true"
            {{- end }}
            {{- with .Values.http.token.secretName }}
            - name: OUTBOXD_HTTP_TOKEN
              valueFrom:
                secretKeyRef:
                  name: {{ quote . }}
                  key: {{ quote $.Values.http.token.key }}
            {{- end }}
            {{- with .Values.memoryBudgetMiB }}
            - name: OUTBOXD_MEMORY_BUDGET
              value: {{ mul . 1048576 | quote }}
            {{- end }}
            {{- with .Values.logLevel }}
            - name: OUTBOXD_LOG
              value: {{ quote . }}
            {{- end }}
            {{- with include "outboxd.strimzi.env" . | fromJsonArray }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.extraEnvFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - name: http
              containerPort: {{ .Values.http.port }}
          {{- $probes := .Values.idle | default false | ternary list (list "startupProbe" "livenessProbe" "readinessProbe") }}
          {{- range $field := append $probes "securityContext" }}
          {{- with get $.Values $field }}
          {{ $field }}: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- end }}
          resources: {{- include "outboxd.resources" . | nindent 12 }}
          {{- /* Shows a configuration error in `kubectl describe pod`. */}}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - name: config
              mountPath: /etc/outboxd
              readOnly: true
            {{- range $name, $secret := .Values.secrets }}
            {{- if $secret }}
            - name: secret-{{ $name }}
              mountPath: /run/secrets/{{ $name }}
              readOnly: true
            {{- end }}
            {{- end }}
            {{- range $volume, $source := include "outboxd.providerVolumes" . | fromYaml }}
            - name: {{ $volume }}
              mountPath: /run/outboxd/{{ $source.kind }}/{{ $source.name }}
              readOnly: true
            {{- end }}
            {{- with $strimzi.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ include "outboxd.configName" . | quote }}
        {{- range $name, $secret := .Values.secrets }}
        {{- if $secret }}
        - name: secret-{{ $name }}
          secret:
            secretName: {{ quote $secret.secretName }}
            optional: {{ $secret.optional | default false }}
            {{- /* 0440: the container reads the files through fsGroup. */}}
            defaultMode: 288
        {{- end }}
        {{- end }}
        {{- /* Optional, because a reference may be unused. outboxd reports one that it needs. */}}
        {{- range $volume, $source := include "outboxd.providerVolumes" . | fromYaml }}
        - name: {{ $volume }}
          {{- if eq $source.kind "secrets" }}
          secret: {secretName: {{ quote $source.name }}, optional: true, defaultMode: 288}
          {{- else }}
          configMap: {name: {{ quote $source.name }}, optional: true}
          {{- end }}
        {{- end }}
        {{- with $strimzi.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
