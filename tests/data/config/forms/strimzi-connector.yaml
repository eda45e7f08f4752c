apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaConnector
metadata:
  name: orders-outbox
  labels:
    strimzi.io/cluster: orders-connect
spec:
  class: io.debezium.connector.postgresql.PostgresConnector
  tasksMax: 1
  autoRestart:
    enabled: true
  config:
    database.hostname: orders-db # as the service is called
    database.port: 5432
    database.user: 'debezium'
    database.password: "secret"
    database.dbname: orders
    topic.prefix: orders
    plugin.name: pgoutput
    slot.name: orders_outbox
    table.include.list: public.outbox
    tombstones.on.delete: off
    max.batch.size: 2_048
    transforms: outbox
    transforms.outbox.type: io.debezium.transforms.outbox.EventRouter
    transforms.outbox.table.fields.additional.placement: >-
      type:header:eventType
    key.converter: org.apache.kafka.connect.storage.StringConverter
    value.converter: org.apache.kafka.connect.storage.StringConverter
