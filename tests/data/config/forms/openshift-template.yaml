apiVersion: template.openshift.io/v1
kind: Template
metadata:
  name: connectors
objects:
  - apiVersion: kafka.strimzi.io/v1beta2
    kind: KafkaConnector
    metadata:
      name: ${NAME}
    spec:
      class: io.debezium.connector.postgresql.PostgresConnector
      tasksMax: ${{TASKS}}
      config:
        database.hostname: orders-db
        database.user: debezium
        database.password: secret
        database.dbname: orders
        topic.prefix: orders
        slot.name: ${TEAM}_outbox
        plugin.name: pgoutput
        table.include.list: public.outbox
        transforms: outbox
        transforms.outbox.type: io.debezium.transforms.outbox.EventRouter
        key.converter: org.apache.kafka.connect.storage.StringConverter
        value.converter: org.apache.kafka.connect.storage.StringConverter
parameters:
  - name: NAME
    value: orders-outbox
  - name: TASKS
    value: "1"
  - name: TEAM
    value: orders
