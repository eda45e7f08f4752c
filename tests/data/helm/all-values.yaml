# Sets the values that the examples leave at their defaults, so that dev/checks/manifests validates their output.
image:
  digest: sha256:0000000000000000000000000000000000000000000000000000000000000000
  pullPolicy: Always
imagePullSecrets: [{name: registry}]
secrets:
  kafka: {secretName: kafka, optional: true}
  database: {secretName: database}
providers: {secrets: [database], configmaps: [settings]}
http: {host: "::", port: 9404, token: {secretName: tokens, key: outboxd.token}}
logLevel: debug
replicaCount: 3
podDisruptionBudget: {maxUnavailable: 50%}
strategy: {type: Recreate}
memoryBudgetMiB: 4096
resources:
  limits: {cpu: 2}
serviceAccount: {name: relay}
service:
  annotations: {prometheus.io/scrape: "true"}
apiService:
  type: LoadBalancer
  annotations: {service.beta.kubernetes.io/azure-load-balancer-internal: "true"}
serviceMonitor:
  enabled: true
  relabelings: [{sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}]
  metricRelabelings: [{sourceLabels: [__name__], regex: debezium_.*, action: drop}]
dashboard:
  enabled: true
  namespace: monitoring
  annotations: {grafana_folder: Events}
extraArgs: [--set, database.sslmode=require]
extraEnv: [{name: STAGE, value: test}]
extraEnvFrom: [{secretRef: {name: environment}}]
initContainers: [{name: proxy, image: registry.example/proxy, restartPolicy: Always}]
nameOverride: relay
fullnameOverride: events
commonLabels: {team: payments}
deploymentAnnotations: {reloader.stakater.com/auto: "true"}
podAnnotations: {sidecar.istio.io/inject: "false"}
priorityClassName: high
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{key: dedicated, operator: Exists}]
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: pool, operator: In, values: [system]}]}]
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
    labelSelector: {matchLabels: {app.kubernetes.io/name: relay}}
