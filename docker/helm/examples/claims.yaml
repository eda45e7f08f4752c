# One connector with a database password. production.yaml and workload-identity.yaml add to this file.
#
#   kubectl create secret generic claims-database --from-literal=password=...
#   helm install outboxd docker/helm/outboxd -f docker/helm/examples/claims.yaml
image:
  repository: registry.example/outboxd

# Copy these from your Kafka Connect worker, because different converters produce different bytes.
worker:
  bootstrap.servers: kafka.example:9092
  key.converter: org.apache.kafka.connect.storage.StringConverter
  value.converter: org.apache.kafka.connect.storage.StringConverter

secrets:
  claims: {secretName: claims-database}

connectors:
  claims:
    connector.class: io.debezium.connector.postgresql.PostgresConnector
    database.hostname: postgres.example
    database.port: 5432
    database.user: debezium
    database.password: ${dir:/run/secrets/claims:password}
    database.dbname: claims
    database.sslmode: verify-full
    topic.prefix: claims-db
    plugin.name: pgoutput
    slot.name: claims_outbox_slot
    publication.name: claims_outbox_pub
    publication.autocreate.mode: disabled
    table.include.list: public.outbox
    transforms: outbox
    transforms.outbox.type: io.debezium.transforms.outbox.EventRouter
    transforms.outbox.table.field.event.key: aggregate_id
    transforms.outbox.route.by.field: aggregate_type
    transforms.outbox.route.topic.replacement: claims.${routedByValue}.events
    transforms.outbox.table.fields.additional.placement: type:header:eventType
