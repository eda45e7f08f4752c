curl -X POST localhost:8083/connectors -H "Content-Type: application/json" -d "{
  \"name\": \"orders-outbox\",
  \"config\": {
    \"connector.class\": \"io.debezium.connector.postgresql.PostgresConnector\",
    \"database.hostname\": \"localhost\",
    \"database.user\": \"debezium\",
    \"database.password\": \"debezium\",
    \"database.dbname\": \"orders\",
    \"topic.prefix\": \"orders\",
    \"plugin.name\": \"pgoutput\",
    \"table.include.list\": \"public.outbox\",
    \"transforms\": \"outbox\",
    \"transforms.outbox.type\": \"io.debezium.transforms.outbox.EventRouter\",
    \"transforms.outbox.route.topic.replacement\": \"orders.\${routedByValue}.events\",
    \"transforms.outbox.table.fields.additional.placement\": \"type:header:eventType\"
  }
}"
