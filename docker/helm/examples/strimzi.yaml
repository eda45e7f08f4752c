# Strimzi's two resources, unchanged. The chart mounts the Secrets and volumes that they name.
# docs/start/from-strimzi.md passes them as files instead.
#
#   helm install outboxd docker/helm/outboxd -f docker/helm/examples/strimzi.yaml
image:
  repository: registry.example/outboxd

worker: |
  apiVersion: kafka.strimzi.io/v1
  kind: KafkaConnect
  metadata:
    name: claims-connect
  spec:
    replicas: 1
    bootstrapServers: events-kafka-bootstrap:9093
    groupId: claims-connect
    configStorageTopic: claims-connect-configs
    offsetStorageTopic: claims-connect-offsets
    statusStorageTopic: claims-connect-status
    tls:
      trustedCertificates:
        - secretName: events-cluster-ca-cert
          pattern: "*.crt"
    authentication:
      type: scram-sha-512
      username: claims-connect
      passwordSecret:
        secretName: claims-connect
        password: password
    config:
      key.converter: org.apache.kafka.connect.storage.StringConverter
      value.converter: org.apache.kafka.connect.storage.StringConverter
      config.providers: dir,env
      config.providers.dir.class: org.apache.kafka.common.config.provider.DirectoryConfigProvider
      config.providers.env.class: org.apache.kafka.common.config.provider.EnvVarConfigProvider
    template:
      pod:
        volumes:
          - name: database
            secret:
              secretName: claims-database
      connectContainer:
        env:
          - name: DATABASE_USER
            valueFrom:
              secretKeyRef:
                name: claims-database
                key: username
        volumeMounts:
          - name: database
            mountPath: /mnt/database

connectors:
  claims: |
    apiVersion: kafka.strimzi.io/v1
    kind: KafkaConnector
    metadata:
      name: claims
      labels:
        strimzi.io/cluster: claims-connect
    spec:
      class: io.debezium.connector.postgresql.PostgresConnector
      tasksMax: 1
      config:
        database.hostname: postgres.example
        database.port: 5432
        database.user: ${env:DATABASE_USER}
        database.password: ${dir:/mnt/database:password}
        database.dbname: claims
        topic.prefix: claims-db
        plugin.name: pgoutput
        slot.name: claims_outbox
        publication.name: claims_outbox
        publication.autocreate.mode: filtered
        table.include.list: public.outbox
        transforms: outbox
        transforms.outbox.type: io.debezium.transforms.outbox.EventRouter
        transforms.outbox.table.field.event.key: aggregate_id
        transforms.outbox.route.by.field: aggregate_type
        transforms.outbox.route.topic.replacement: claims.${routedByValue}.events
