# Sourced by the demos: how they are built and shown, and what they check with.
# shellcheck shell=bash disable=SC2034 # what is set here is used elsewhere
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

# build CARGO_ARGUMENTS...: the programs that they name. With the tests' profile and features, so that
# demos and tests share one build.
build() {
  echo "Building (the first build takes several minutes) ..."
  avoid_incremental_first_build
  cargo build --features failpoints "$@"
}

# The servers are there, and not to be started with this.
if [[ -n "${OUTBOXD_TEST_DIR:-}" ]]; then
  programs="${CARGO_TARGET_DIR:-$(dirname "$DEV")/target}/debug"
  PATH="$programs:$programs/examples:$DEV:$DEV/servers:$PATH"
  # Metrics are not part of the demos; any free port does.
  export OUTBOXD_HTTP_PORT=0
  export PGHOST=localhost PGPORT="$OUTBOXD_TEST_PG_PORT" PGUSER=postgres PGPASSWORD=postgres
  export PGSSLMODE=verify-full PGSSLROOTCERT="$OUTBOXD_TEST_PG_CA" PGDATABASE=postgres
fi
# The logs that show why something failed.
logs=()

step=0
step() {
  step=$((step + 1))
  printf '\n== %s. %s\n\n' "$step" "$1"
}

fail() {
  local log
  printf '\nFAILED: %s\n' "$1" >&2
  for log in "${logs[@]}"; do
    [[ -s "$log" ]] || continue
    echo "Last lines of ${log##*/}:" >&2
    tail -n 20 "$log" >&2
  done
  exit 1
}

# show COMMAND...: prints a command as one would type it, then runs it.
show() {
  echo "\$ $*"
  "$@"
}

psql() { command psql -X -q -P pager=off -v ON_ERROR_STOP=1 "$@"; }

# sql TEXT: shows what one would type into psql, then runs it.
sql() {
  printf 'claims=> %s\n' "${1//$'\n'/$'\nclaims=> '}"
  psql -c "$1"
}

# query TEXT: the bare result, for the checks.
query() { psql -At -F $'\t' -c "$1"; }

# What the demos of polling share: publishers A and B with logs of their own in $folder, which run $config
# with the arguments $more, and an imitation of Azure Service Bus.
declare -A publisher=()
more=()

# start NAME: a publisher, A or B.
start() {
  echo "\$ outboxd run $config    # publisher $1"
  OUTBOXD_LOG=info,outboxd::sent=debug outboxd --log-format text run "$config" \
    "${more[@]}" 2>>"$folder/publisher-$1.log" &
  publisher[$1]=$!
}

# sent_by MESSAGE-ID: the publishers that say in their logs that they sent it.
sent_by() {
  local name
  for name in A B; do
    ! grep -qF "Sent $1" "$folder/publisher-$name.log" || printf %s "$name"
  done
}

# is_stored MESSAGE-ID: whether Service Bus has it.
is_stored() { grep -qF "$1" "$stored"; }

# start_service_bus SUBSCRIPTION...: the topic claim-events. Sets stored, control and SERVICEBUS_CONNECTION.
start_service_bus() {
  local name topic=(--topic 'claim-events,dedup=10m')
  stored="$folder/stored.jsonl"
  for name in "$@"; do topic+=(--subscription "claim-events/$name,lock=5s"); done
  echo "\$ dev/servicebus run ${topic[*]}"
  servicebus run --quiet --log "$stored" "${topic[@]}" >"$folder/servicebus" &
  is_there() { grep -q ^log: "$folder/servicebus"; }
  await 30 is_there || fail "the mock Service Bus did not start."
  SERVICEBUS_CONNECTION="$(head -n 1 "$folder/servicebus")"
  export SERVICEBUS_CONNECTION
  control="$(sed -n 's/^control: //p' "$folder/servicebus")"
}
