replicaCount: 1
image:
  repository: quay.io/debezium/connect
kafkaConnectors:
  orders-outbox:
    class: io.debezium.connector.postgresql.PostgresConnector
    tasksMax: 1
    config:
      database.hostname: orders-db
      database.port: 5432
      database.user: debezium
      database.password: secret
      database.dbname: orders
      topic.prefix: orders
      slot.name: orders_outbox
      plugin.name: pgoutput
      table.include.list: public.outbox
      transforms: outbox
      transforms.outbox.type: io.debezium.transforms.outbox.EventRouter
      key.converter: org.apache.kafka.connect.storage.StringConverter
      value.converter: org.apache.kafka.connect.storage.StringConverter
