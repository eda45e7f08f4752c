#!/bin/sh
# Stands in for Confluent's plug-in installer, with which many Compose files begin their command.
if [ "${1:-}" != install ]; then
  echo "confluent-hub: the outboxd image accepts only 'confluent-hub install'." >&2
  exit 2
fi
echo "confluent-hub: nothing was installed, because outboxd loads no plug-ins. Its connectors and converters are built in." >&2
