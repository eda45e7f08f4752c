# An example stack: an outbox in PostgreSQL, outboxd, Kafka, Prometheus with the alert rules, and Grafana.
#
#   docker compose -f docker/compose.yml up --build --wait
#   docker compose -f docker/compose.yml exec postgres psql -U postgres claims -c "
#     INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
#     VALUES (gen_random_uuid(), 'claim', 'CLM-1001', 'ClaimSubmitted', '{\"amount\": 1250.50}')"
#   docker compose -f docker/compose.yml exec kafka /opt/kafka/bin/kafka-console-consumer.sh \
#     --bootstrap-server kafka:9092 --topic claims.claim.events --from-beginning
#
# Status page: http://localhost:8080. Alerts: http://localhost:9090/alerts. Dashboard: http://localhost:3000/d/outboxd.
# The page's event search asks for the token, and so does pausing a connector:
#
#   curl -X PUT -H "Authorization: Bearer ${OUTBOXD_HTTP_TOKEN:-local-testing-only}" \
#     http://localhost:8080/connectors/claims-outbox-connector/pause
#
# The passwords and the default token are for local testing only.

services:
  postgres:
    image: postgres:18
    # The WAL limit keeps an abandoned slot from filling the disk. A slot that exceeds it is invalidated.
    command: [postgres, -c, wal_level=logical, -c, max_slot_wal_keep_size=4GB]
    environment:
      POSTGRES_DB: claims
      POSTGRES_PASSWORD: postgres
      OUTBOXD_PASSWORD: secret
    volumes:
      - ../sql:/sql:ro
      - ./postgres-init.sh:/docker-entrypoint-initdb.d/outbox.sh:ro
    healthcheck:
      # Check over TCP: during initialisation, the server listens only on its Unix socket.
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres, -d, claims]
      interval: 2s
      retries: 30

  kafka:
    image: apache/kafka:4.4.0
    environment:
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_NODE_ID: 1
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
    healthcheck:
      test: [CMD, /opt/kafka/bin/kafka-topics.sh, --bootstrap-server, "kafka:9092", --list]
      interval: 5s
      timeout: 10s
      retries: 20

  outboxd:
    image: outboxd
    build:
      context: ..
      dockerfile: docker/Dockerfile
    # outboxd retries until both are available; this only avoids connection errors in the log.
    depends_on:
      postgres: { condition: service_healthy }
      kafka: { condition: service_healthy }
    environment:
      OUTBOXD_WORKER: /etc/outboxd/worker.properties
      DATABASE_PASSWORD: secret
      # Requests through the published port are not local, so search and pause need a token.
      OUTBOXD_HTTP_TOKEN: ${OUTBOXD_HTTP_TOKEN:-local-testing-only}
      # The name that Prometheus uses. Other names are rejected, except localhost and IP addresses.
      OUTBOXD_HTTP_ALLOWED_HOSTS: outboxd
    volumes:
      - ./claims-outbox.json:/etc/outboxd/claims-outbox.json:ro
      - ./worker.properties:/etc/outboxd/worker.properties:ro
    ports:
      - 127.0.0.1:8080:8080
    healthcheck:
      test: ["CMD", "outboxd", "health"]
      interval: 10s
    read_only: true
    cap_drop: [ALL]
    security_opt: [no-new-privileges:true]
    # Must exceed outboxd.shutdown.timeout.ms (10 s), the time allowed to deliver in-flight events.
    stop_grace_period: 30s
    restart: unless-stopped

  prometheus:
    image: prom/prometheus:v3.16.0
    volumes:
      - ./prometheus:/etc/prometheus:ro
    ports:
      - 127.0.0.1:9090:9090

  grafana:
    image: grafana/grafana:13.3.1
    environment:
      # Allow anonymous read-only access.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/outboxd.json:/var/lib/grafana/dashboards/outboxd.json:ro
    ports:
      - 127.0.0.1:3000:3000
