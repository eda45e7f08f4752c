debezium:
  sink:
    type: kafka
    kafka:
      producer:
        bootstrap:
          servers: localhost:9092
        key:
          serializer: org.apache.kafka.common.serialization.StringSerializer
        value:
          serializer: org.apache.kafka.common.serialization.StringSerializer
  format:
    key: simplestring
    value: simplestring
  source:
    connector:
      class: io.debezium.connector.postgresql.PostgresConnector
    database:
      hostname: orders-db
      port: 5432
      user: debezium
      password: secret
      dbname: orders
    topic:
      prefix: orders
    slot:
      name: orders_outbox
    plugin:
      name: pgoutput
    table:
      include:
        list:
          - public.outbox
  transforms:
    ~: outbox
    outbox:
      type: io.debezium.transforms.outbox.EventRouter
quarkus:
  log:
    level: INFO
