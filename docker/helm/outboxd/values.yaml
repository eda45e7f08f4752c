# image.repository is required, and either a connector or the worker's config.storage.topic.
# See "Helm" in docs/operate/deploy.md.

image:
  # The image in your registry, such as registry.example/outboxd.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  # A digest such as sha256:..., which takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The connectors, by name. Each is either a map of options, or the text of a file in any format that
# outboxd reads (--set-file connectors.claims=claims-outbox.json). A null removes a connector or an
# option that an earlier values file set. These values are stored in a ConfigMap, so refer to
# passwords instead of writing them here.
#
#   claims:
#     connector.class: io.debezium.connector.postgresql.PostgresConnector
#     database.password: ${dir:/run/secrets/claims:password}
connectors: {}

# Kafka Connect worker settings for all connectors (bootstrap.servers, converters, producer.*), as a
# map or as the text of a file. With config.storage.topic and no connectors above, or with
# http.registration, outboxd runs the connectors in that topic (worker mode). The file can be Strimzi's
# KafkaConnect resource, whose Secrets, volumes and variables the pods then get
# (docs/start/from-strimzi.md).
worker: {}

# Existing Secrets, each mounted at /run/secrets/NAME. Refer to a key as ${dir:/run/secrets/NAME:KEY}.
# outboxd reads the file for every new connection, so rotating a password needs no restart.
#
#   claims:
#     secretName: claims-database
#     # Start the pod even if the Secret does not exist. The connectors that use it then fail until
#     # the pod is restarted.
#     optional: false
secrets: {}

# The chart mounts the Secrets and ConfigMaps in Strimzi's ${secrets:[NAMESPACE/]NAME:KEY} and
# ${configmaps:[NAMESPACE/]NAME:KEY} references, always from the release's namespace, also if the
# worker gives these providers other names. List any others, such as those of registered connectors.
providers:
  secrets: []
  configmaps: []

# The chart refuses a file that needs a variable or a path that the pod lacks, or that names localhost
# without a sidecar in initContainers. List what your image or a webhook supplies, such as
# [DATABASE_PASSWORD, /vault/secrets, localhost].
provided: []

http:
  # Use "::" in an IPv6 cluster.
  host: 0.0.0.0
  port: 8080
  # Lets clients register connectors through Kafka Connect's REST API, with the token if there is one.
  registration: false
  # An existing Secret with the bearer token for searching events and pausing connectors. Without a
  # token, only clients inside the pod can do so. Probes and /metrics never need it. Restart the pods
  # after changing it.
  token:
    secretName: ""
    key: token

# A log level, or filter directives in RUST_LOG syntax.
logLevel: ""

# Starts the pods without the relay, so that `kubectl exec` can run commands such as `outboxd adopt`
# with the release's files and Secrets while no event is delivered.
idle: false

# One replica delivers each connector's events, and the other is on standby.
replicaCount: 2
# Whether the replicas run on different nodes: preferred, required or none. affinity.podAntiAffinity
# overrides this.
podAntiAffinity: preferred
# Created only if there are several replicas.
podDisruptionBudget:
  enabled: true
  maxUnavailable: 1
# By default, a new pod becomes ready before an old one stops. With podAntiAffinity: required, an old
# pod stops first, because there may be no spare node.
strategy: {}
# Gives the other connectors of a new pod time to start after the first one is ready.
minReadySeconds: 5
# Must exceed outboxd.shutdown.timeout.ms (10 s), the time allowed to deliver in-flight events.
terminationGracePeriodSeconds: 30

# Memory for the events of all connectors. If null, outboxd's default applies.
memoryBudgetMiB: null
# Unless you set limits.memory, it is calculated from the budget and the number of connectors (see
# "Memory" in docs/operate/sizing.md, which also gives the cost of many topics), and is at least
# requests.memory. Set it to null for no limit. A limit below one of these requests lowers that request.
resources:
  requests: {cpu: 100m, memory: 64Mi}

startupProbe:
  httpGet: {path: /health/live, port: http}
  periodSeconds: 1
  failureThreshold: 30
# Checks only that the process is responsive. A restart does not fix a broker or database outage.
livenessProbe:
  httpGet: {path: /health/live, port: http}
  timeoutSeconds: 5
# Ready if any connector is delivering or on standby, so a misconfigured one does not block a rollout.
readinessProbe:
  httpGet: {path: "/health/ready?connectors=any", port: http}
  timeoutSeconds: 5

serviceAccount:
  create: true
  # Defaults to the release's full name if create is true.
  name: ""
  # For workload identity: azure.workload.identity/client-id, or eks.amazonaws.com/role-arn.
  annotations: {}
# outboxd does not use the Kubernetes API. Workload identity mounts its own token.
automountServiceAccountToken: false

# These satisfy the "restricted" Pod Security Standard. On OpenShift, set the three ids to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}

# The headless Service, which lists every pod, ready or not, for monitoring.
service:
  annotations: {}

# The Service FULLNAME-api, which passes requests for the REST API to a ready pod. Set http.token before
# you choose a type that is reachable from outside the cluster.
apiService:
  type: ClusterIP
  annotations: {}

# Requires the Prometheus Operator. The job label is the release's full name.
serviceMonitor:
  enabled: false
  # Labels that your Prometheus selects ServiceMonitors by.
  labels: {}
  interval: 10s
  relabelings: []
  metricRelabelings: []

# Requires the Prometheus Operator. The rules match only this release's job and namespace labels,
# which the ServiceMonitor provides.
prometheusRule:
  enabled: false
  # Labels that your Prometheus selects PrometheusRules by.
  labels: {}
  # Labels to add to every alert, such as team: payments.
  alertLabels: {}
  # The URL of your copy of docs/runbooks.
  runbooksUrl: ""
  # The label matchers for this release's slots in postgres_exporter's metrics, such as
  # namespace="db",slot_name="claims". Defaults to each slot.name in the connectors above. Without any,
  # OutboxdSlotUnread is left out.
  slotSelector: ""
  # Names of alerts to leave out, such as OutboxdPaused.
  disabled: []
  # Replaces the default rules. To change a threshold, save the output of `outboxd alerts --limit ...`
  # and pass it with --set-file prometheusRule.rules=FILE.
  rules: ""

# A ConfigMap for Grafana's dashboard sidecar. The dashboard has variables to select a release, so enable it once.
dashboard:
  enabled: false
  # Defaults to the release's namespace.
  namespace: ""
  labels: {grafana_dashboard: "1"}
  annotations: {}

# Arguments for `outboxd run`, such as [--set, database.sslmode=verify-full].
extraArgs: []
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
# Use restartPolicy: Always for a sidecar, such as a database proxy.
initContainers: []

nameOverride: ""
fullnameOverride: ""
# Labels for every resource.
commonLabels: {}
deploymentAnnotations: {}
# Azure workload identity needs azure.workload.identity/use: "true".
podLabels: {}
podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
