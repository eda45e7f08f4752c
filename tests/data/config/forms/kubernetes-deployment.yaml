apiVersion: apps/v1
kind: Deployment
metadata:
  name: debezium-server
spec:
  selector:
    matchLabels: {app: debezium-server}
  template:
    metadata:
      labels: {app: debezium-server}
    spec:
      containers:
        - name: server
          image: quay.io/debezium/server:3.6
          env:
            - {name: DEBEZIUM_SINK_TYPE, value: kafka}
            - {name: DEBEZIUM_SINK_KAFKA_PRODUCER_BOOTSTRAP_SERVERS, value: "localhost:9092"}
            - {name: DEBEZIUM_SINK_KAFKA_PRODUCER_KEY_SERIALIZER, value: org.apache.kafka.common.serialization.StringSerializer}
            - {name: DEBEZIUM_SINK_KAFKA_PRODUCER_VALUE_SERIALIZER, value: org.apache.kafka.common.serialization.StringSerializer}
            - {name: DEBEZIUM_FORMAT_KEY, value: simplestring}
            - {name: DEBEZIUM_FORMAT_VALUE, value: simplestring}
            - {name: DEBEZIUM_SOURCE_CONNECTOR_CLASS, value: io.debezium.connector.postgresql.PostgresConnector}
            - {name: DATABASE, value: orders}
            - {name: DEBEZIUM_SOURCE_DATABASE_HOSTNAME, value: $(DATABASE)-db}
            - {name: DEBEZIUM_SOURCE_DATABASE_USER, value: debezium}
            - {name: DEBEZIUM_SOURCE_DATABASE_PASSWORD, value: secret}
            - {name: DEBEZIUM_SOURCE_DATABASE_DBNAME, value: $(DATABASE)}
            - {name: DEBEZIUM_SOURCE_TOPIC_PREFIX, value: orders}
            - {name: DEBEZIUM_SOURCE_SLOT_NAME, value: orders_outbox}
            - {name: DEBEZIUM_SOURCE_PLUGIN_NAME, value: pgoutput}
            - {name: DEBEZIUM_SOURCE_TABLE_INCLUDE_LIST, value: public.outbox}
            - {name: DEBEZIUM_TRANSFORMS, value: outbox}
            - {name: DEBEZIUM_TRANSFORMS_OUTBOX_TYPE, value: io.debezium.transforms.outbox.EventRouter}
