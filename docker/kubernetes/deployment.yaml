apiVersion: apps/v1
kind: Deployment
metadata:
  name: outboxd
  labels: {app.kubernetes.io/name: outboxd}
spec:
  # One active replica and one standby. See docs/operate/deploy.md.
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app.kubernetes.io/name: outboxd}
  template:
    metadata:
      labels: {app.kubernetes.io/name: outboxd}
    spec:
      automountServiceAccountToken: false
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: outboxd}
      # Otherwise, a Service named outboxd-http would set OUTBOXD_HTTP_PORT.
      enableServiceLinks: false
      # Must exceed outboxd.shutdown.timeout.ms (10 s), the time allowed to deliver in-flight events.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: outboxd
          image: outboxd
          env:
            - name: OUTBOXD_WORKER
              value: /etc/outboxd/worker.properties
            # Optional: the bearer token for searching and pausing from outside the pod.
            - name: OUTBOXD_HTTP_TOKEN
              valueFrom:
                secretKeyRef: {name: outboxd-http, key: token, optional: true}
          ports:
            - name: http
              containerPort: 8080
          startupProbe:
            httpGet: {path: /health/live, port: http}
            periodSeconds: 1
            failureThreshold: 30
          # Checks only that the process is responsive. A restart does not fix a broker or database outage.
          livenessProbe:
            httpGet: {path: /health/live, port: http}
            timeoutSeconds: 5
          readinessProbe:
            # Ready if any connector is delivering or on standby, so a misconfigured one does not
            # block a rollout.
            httpGet: {path: "/health/ready?connectors=any", port: http}
            timeoutSeconds: 5
          resources:
            # The limit fits ten connectors with the default outboxd.memory.budget.bytes, even if the
            # broker is unavailable. See "Memory" in docs/operate/sizing.md.
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 192Mi}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - name: connectors
              mountPath: /etc/outboxd
              readOnly: true
            - name: database
              mountPath: /run/secrets/database
              readOnly: true
      volumes:
        - name: connectors
          configMap: {name: outboxd}
        - name: database
          secret:
            secretName: outboxd-database
            defaultMode: 0440
