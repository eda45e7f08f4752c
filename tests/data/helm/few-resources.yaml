# Turns off everything optional, so that dev/checks/manifests validates the output without it.
worker: null
secrets: null
replicaCount: 1
podAntiAffinity: none
resources: null
startupProbe: null
serviceAccount: {create: false}
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
securityContext: null
extraArgs: null
affinity: null
commonLabels: null
provided: [/run/secrets/claims]
