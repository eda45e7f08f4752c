apiVersion: debezium.io/v1alpha1
kind: DebeziumServer
metadata:
  name: orders-outbox
spec:
  image: quay.io/debezium/server:3.6
  quarkus:
    config:
      log.level: INFO
  sink:
    type: kafka
    config:
      producer.bootstrap.servers: localhost:9092
      producer.key.serializer: org.apache.kafka.common.serialization.StringSerializer
      producer.value.serializer: org.apache.kafka.common.serialization.StringSerializer
  format:
    key:
      type: simplestring
    value:
      type: simplestring
  transforms:
    - type: io.debezium.transforms.outbox.EventRouter
      config:
        table.fields.additional.placement: type:header:eventType
  source:
    class: io.debezium.connector.postgresql.PostgresConnector
    offset:
      memory: {}
    config:
      database.hostname: orders-db
      database.port: 5432
      database.user: debezium
      database.password: secret
      database.dbname: orders
      topic.prefix: orders
      slot.name: orders_outbox
      plugin.name: pgoutput
      table.include.list: public\\.outbox
