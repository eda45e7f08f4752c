# Deploys outboxd on Kubernetes. Run from the repository root:
#
#   kubectl create secret generic outboxd-database --from-literal=password=...
#   kubectl apply -k docker/kubernetes
#
# See docs/deploy.md for the settings to change first. The secret is not generated here, because every
# apply would overwrite the password with a placeholder.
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
    newTag: 0.1.0
