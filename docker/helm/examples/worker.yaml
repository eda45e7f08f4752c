# A replacement for a Kafka Connect cluster, which runs the connectors in that cluster's config topic.
#
#   kubectl create secret generic outboxd-http --from-literal=token="$(openssl rand -hex 32)"
#   helm install outboxd docker/helm/outboxd -f docker/helm/examples/worker.yaml
image:
  repository: registry.example/outboxd

# Copy these from your Kafka Connect worker.
worker:
  bootstrap.servers: kafka.example:9092
  group.id: connect
  config.storage.topic: connect-configs
  offset.storage.topic: connect-offsets
  status.storage.topic: connect-status
  key.converter: org.apache.kafka.connect.storage.StringConverter
  value.converter: org.apache.kafka.connect.storage.StringConverter
  # The replicas share the connectors. Any topic with many partitions will do.
  outboxd.sharing.topic: connect-offsets

http:
  port: 8083
  registration: true
  # Without a token, any client that reaches the pods could register connectors and skip events.
  token: {secretName: outboxd-http}
