# A KafkaConnect resource of the older API with every way to name a Secret, a volume or a variable,
# as `kubectl get` lists it. It replaces the worker of docker/helm/examples/strimzi.yaml.
worker: |
  apiVersion: v1
  kind: List
  items:
    - apiVersion: kafka.strimzi.io/v1beta2
      kind: KafkaConnect
      metadata: {name: claims-connect}
      spec:
        bootstrapServers: events-kafka-bootstrap:9093
        tls:
          trustedCertificates:
            - {secretName: cluster-ca, certificate: ca.crt}
            - {secretName: other-ca, pattern: "*.crt"}
        authentication:
          type: oauth
          tokenEndpointUri: https://login.example/token
          clientId: claims
          clientSecret: {secretName: oauth-client, key: secret}
          tlsTrustedCertificates:
            - {secretName: login-ca, certificate: ca.crt}
        config:
          config.providers: k8s,maps
          config.providers.k8s.class: io.strimzi.kafka.KubernetesSecretConfigProvider
          config.providers.maps.class: "io.strimzi.kafka.KubernetesConfigMapConfigProvider"
          producer.client.id: ${k8s:events/client-secret:id}${maps:client:id}${dir:/mnt/vault:id}
        externalConfiguration:
          env:
            - name: DATABASE_USER
              valueFrom:
                secretKeyRef: {name: claims-database, key: username}
          volumes:
            - name: database_login
              secret: {secretName: claims-database}
        template:
          pod:
            volumes:
              - name: config
                configMap: {name: hosts}
              - name: database
                secret: {secretName: claims-database}
              - name: renamed
                secret:
                  secretName: renamed
                  items: [{key: a, path: b}]
              - name: plugins
                persistentVolumeClaim: {claimName: plugins}
              - name: vault
                csi: {driver: secrets-store.csi.k8s.io, readOnly: true}
              - name: unused
                emptyDir: {}
          connectContainer:
            env:
              - {name: REGION, value: north}
              - {name: PLUGINS, value: /mnt/plugins}
              - {name: OUTBOXD_HTTP_PORT, value: "1"}
            volumeMounts:
              - {name: config, mountPath: /mnt/hosts/}
              - {name: database, mountPath: /mnt/files/root.crt, subPath: ca.crt}
              - {name: config, mountPath: /mnt/files/host, subPath: claims}
              - {name: renamed, mountPath: /mnt/renamed/b, subPath: b}
              - {name: plugins, mountPath: /mnt/plugins}
              - {name: vault, mountPath: /mnt/vault}
              - {name: unused, mountPath: /mnt/v}
