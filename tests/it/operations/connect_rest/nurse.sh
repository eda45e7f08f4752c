#!/bin/sh
# What operators of Kafka Connect run from cron or by hand. Knows nothing of outboxd.
#
#   nurse.sh URL look              a line for each connector; starts failed tasks again
#   nurse.sh URL pause NAME        pauses a connector, and waits until it is
#   nurse.sh URL resume NAME       and resumes it
set -eu
url="$1"

state() { curl -fsS "$url/connectors/$1/status" | jq -r '.connector.state'; }

await() {
  tries=0
  until [ "$(state "$1")" = "$2" ]; do
    tries=$((tries + 1))
    [ "$tries" -lt 300 ] || { echo "$1 does not become $2" >&2; exit 1; }
    sleep 0.1
  done
  echo "$1 is $2"
}

case "$2" in
  look)
    for name in $(curl -fsS "$url/connectors" | jq -r '.[]'); do
      status="$(curl -fsS "$url/connectors/$name/status")"
      echo "$name $(printf '%s' "$status" | jq -r '[.connector.state, .tasks[].state] | join(" ")')"
      for task in $(printf '%s' "$status" | jq -r '.tasks[] | select(.state == "FAILED") | .id'); do
        printf '%s' "$status" | jq -r ".tasks[$task].trace" | head -n 1
        curl -fsS -X POST "$url/connectors/$name/tasks/$task/restart"
        echo "task $task started again"
      done
    done
    ;;
  pause)
    curl -fsS -X PUT "$url/connectors/$3/pause"
    await "$3" PAUSED
    ;;
  resume)
    curl -fsS -X PUT "$url/connectors/$3/resume"
    await "$3" RUNNING
    ;;
esac
