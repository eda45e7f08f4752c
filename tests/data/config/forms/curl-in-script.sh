#!/bin/sh
# Registers the connector once Kafka Connect is there; it's safe to run again.
set -e
until curl -fs http://localhost:8083/connectors >/dev/null; do sleep 1; done
curl -fsS -X PUT http://localhost:8083/connectors/orders-outbox/config \
  -H 'Content-Type: application/json' -d '{
  "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
  "database.hostname": "localhost",
  "database.user": "debezium",
  "database.password": "'"$DB_PASSWORD"'",
  "database.dbname": "orders",
  "topic.prefix": "orders",
  "plugin.name": "pgoutput",
  "table.include.list": "public.outbox",
  "transforms": "outbox",
  "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
  "transforms.outbox.route.topic.replacement": "orders.${routedByValue}.events",
  "transforms.outbox.table.fields.additional.placement": "type:header:eventType"
}'
