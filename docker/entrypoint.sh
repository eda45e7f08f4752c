#!/bin/sh
# Passes its arguments to outboxd. Also accepts the commands that Compose files give to Debezium's,
# Confluent's and Strimzi's images, which start a worker, or a script that also registers a connector.
case "${1:-start}" in
  start) exec outboxd run ;;
  sh | bash | /* | ./*) exec "$@" ;;
  *) exec outboxd "$@" ;;
esac
