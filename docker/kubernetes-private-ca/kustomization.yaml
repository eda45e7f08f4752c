# An overlay on docker/kubernetes for a database and brokers with certificates signed by a private CA,
# and brokers that require a username and password:
#
#   kubectl create secret generic outboxd-database --from-literal=password=... --from-file=ca.crt
#   kubectl create secret generic outboxd-kafka --from-literal=password=... --from-file=ca.crt
#   kubectl apply -k docker/kubernetes-private-ca
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../kubernetes
configMapGenerator:
  - name: outboxd
    behavior: merge
    files:
      - worker.properties
patches:
  - patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: outboxd}
      spec:
        template:
          spec:
            containers:
              - name: outboxd
                args: [run, --set, database.sslrootcert=/run/secrets/database/ca.crt]
                volumeMounts:
                  - name: kafka
                    mountPath: /run/secrets/kafka
                    readOnly: true
            volumes:
              - name: kafka
                secret:
                  secretName: outboxd-kafka
                  defaultMode: 0440
