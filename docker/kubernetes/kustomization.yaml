# Deploys outboxd on Kubernetes. Run from the repository root:
#
#   kubectl create secret generic outboxd-database --from-literal=password=...
#   kubectl apply -k docker/kubernetes
#
# See docs/operate/platforms.md for the settings to change first. The secret is not generated here, because
# every apply would overwrite the password with a placeholder.
#
# To search and pause from outside the pod, create the HTTP token:
#
#   kubectl create secret generic outboxd-http --from-literal=token="$(openssl rand -hex 32)"
#   kubectl rollout restart deployment/outboxd
#
# With the Prometheus Operator, add scraping and the alerting rules:
#
#   kubectl apply -f docker/kubernetes/service-monitor.yaml
#   {
#     printf '%s\n' 'apiVersion: monitoring.coreos.com/v1' 'kind: PrometheusRule' 'metadata: {name: outboxd}' 'spec:'
#     outboxd alerts --runbooks https://YOUR-COPY/docs/runbooks | sed 's/^/  /'
#   } | kubectl apply -f -
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - deployment.yaml
  - service.yaml
# The ConfigMap name ends with a hash of the files, so changing them restarts the pods.
configMapGenerator:
  - name: outboxd
    files:
      - claims-outbox.json
      - worker.properties
images:
  - name: outboxd
    newName: registry.example/outboxd
    newTag: 0.2.0
