name: orders-outbox
config:
  connector.class: io.debezium.connector.postgresql.PostgresConnector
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
  key.converter: org.apache.kafka.connect.storage.StringConverter
  value.converter: org.apache.kafka.connect.storage.StringConverter
