apiVersion: v1
kind: ConfigMap
metadata:
  name: debezium-server
data:
  LOG_LEVEL: INFO
  log4j.properties: |
    rootLogger.level=INFO
  application.properties: |
    # what the server finds in /debezium/config
    debezium.sink.type=kafka
    debezium.sink.kafka.producer.bootstrap.servers=localhost:9092
    debezium.sink.kafka.producer.key.serializer=org.apache.kafka.common.serialization.StringSerializer
    debezium.sink.kafka.producer.value.serializer=org.apache.kafka.common.serialization.StringSerializer
    debezium.format.key=simplestring
    debezium.format.value=simplestring
    debezium.source.connector.class=io.debezium.connector.postgresql.PostgresConnector
    debezium.source.database.hostname=orders-db
    debezium.source.database.user=debezium
    debezium.source.database.password=secret
    debezium.source.database.dbname=orders
    debezium.source.topic.prefix=orders
    debezium.source.slot.name=orders_outbox
    debezium.source.plugin.name=pgoutput
    debezium.source.table.include.list=public.outbox
    debezium.transforms=outbox
    debezium.transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
