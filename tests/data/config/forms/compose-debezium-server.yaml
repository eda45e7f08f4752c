x-outbox: &outbox
  DEBEZIUM_TRANSFORMS: outbox
  DEBEZIUM_TRANSFORMS_OUTBOX_TYPE: io.debezium.transforms.outbox.EventRouter
  DEBEZIUM_TRANSFORMS_OUTBOX_ROUTE_TOPIC_REPLACEMENT: orders.$$$${routedByValue}.events
services:
  orders-db:
    image: postgres:18
    environment:
      - POSTGRES_PASSWORD=secret
  debezium:
    image: quay.io/debezium/server:3.6
    depends_on: [
      orders-db
    ]
    environment:
      <<: *outbox
      DEBEZIUM_SINK_TYPE: kafka
      DEBEZIUM_SINK_KAFKA_PRODUCER_BOOTSTRAP_SERVERS: localhost:9092
      DEBEZIUM_SINK_KAFKA_PRODUCER_KEY_SERIALIZER: org.apache.kafka.common.serialization.StringSerializer
      DEBEZIUM_SINK_KAFKA_PRODUCER_VALUE_SERIALIZER: org.apache.kafka.common.serialization.StringSerializer
      DEBEZIUM_FORMAT_KEY: simplestring
      DEBEZIUM_FORMAT_VALUE: simplestring
      DEBEZIUM_SOURCE_CONNECTOR_CLASS: io.debezium.connector.postgresql.PostgresConnector
      DEBEZIUM_SOURCE_DATABASE_HOSTNAME: orders-db
      DEBEZIUM_SOURCE_DATABASE_PORT: 5432
      DEBEZIUM_SOURCE_DATABASE_USER: ${OUTBOX_SAMPLE_USER:-debezium}
      DEBEZIUM_SOURCE_DATABASE_PASSWORD: secret
      DEBEZIUM_SOURCE_DATABASE_DBNAME: orders
      DEBEZIUM_SOURCE_TOPIC_PREFIX: orders
      DEBEZIUM_SOURCE_SLOT_NAME: orders_outbox
      DEBEZIUM_SOURCE_PLUGIN_NAME: pgoutput
      DEBEZIUM_SOURCE_TABLE_INCLUDE_LIST: public.outbox
