# Runs the file that `outboxd init` wrote, which must have the servers' addresses in the cluster.
#
#   kubectl create secret generic shop-database --from-literal=password=...
#   helm install outboxd docker/helm/outboxd -f docker/helm/examples/init.yaml --set-file connectors.shop=shop.properties
image:
  repository: registry.example/outboxd

# One entry for each ${env:NAME} in the file, under that name.
extraEnv:
  - name: PGPASSWORD
    valueFrom:
      secretKeyRef: {name: shop-database, key: password}
