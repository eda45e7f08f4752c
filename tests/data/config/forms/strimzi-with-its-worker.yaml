apiVersion: kafka.strimzi.io/v1
kind: KafkaConnect
metadata:
  name: orders-connect
  annotations:
    strimzi.io/use-connector-resources: "true"
spec:
  replicas: 1
  bootstrapServers: orders-kafka-bootstrap:9092
  config:
    group.id: orders-connect
    offset.storage.topic: orders-connect-offsets
    config.storage.topic: orders-connect-configs
    status.storage.topic: orders-connect-status
    key.converter: org.apache.kafka.connect.storage.StringConverter
    value.converter.schemas.enable: false
    producer.linger.ms: 5
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaConnector
metadata:
  name: orders-outbox
  labels:
    strimzi.io/cluster: orders-connect
spec:
  class: io.debezium.connector.postgresql.PostgresConnector
  tasksMax: 1
  config:
    database.hostname: orders-db
    database.user: debezium
    database.password: secret
    database.dbname: orders
    topic.prefix: orders
    slot.name: orders_outbox
    plugin.name: pgoutput
    table.include.list: public.outbox
    transforms: outbox
    transforms.outbox.type: io.debezium.transforms.outbox.EventRouter
