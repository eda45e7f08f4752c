# Sourced by .ci/run and the test scripts: times their steps, and prints where the time went on exit.
# A nested script adds its steps to the outermost script's table. CLOSING_NOTE is printed below it.
# shellcheck shell=bash

# cpu_seconds: busy time of the whole machine. The shell's own accounting would miss the servers,
# which run as daemons.
cpu_seconds() {
  awk -v ticks="$(getconf CLK_TCK)" '$1 == "cpu" { printf "%d", ($2 + $3 + $4 + $7 + $8) / ticks }' /proc/stat
}

if [[ -z "${OUTBOXD_TIMINGS:-}" ]]; then
  OUTBOXD_TIMINGS="$(mktemp -d)"
  export OUTBOXD_TIMINGS
  CPU_AT_START="$(cpu_seconds)"
  trap 'print_timings; rm -r "$OUTBOXD_TIMINGS"' EXIT
fi

# is_outermost: this script prints the table.
is_outermost() { [[ -n "${CPU_AT_START:-}" ]]; }

# timed NAME COMMAND...: runs the command as a step and returns its exit status.
timed() {
  local started=$SECONDS cpu status=0 verdict=passed
  cpu="$(cpu_seconds)"
  echo "== $1"
  "${@:2}" || status=$? verdict=FAILED
  printf '%s\t%s\t%d\t%d\n' "$1" "$verdict" $((SECONDS - started)) $(($(cpu_seconds) - cpu)) >>"$OUTBOXD_TIMINGS/steps"
  return "$status"
}

print_timings() {
  [[ -e "$OUTBOXD_TIMINGS/steps" ]] || return 0
  printf '\n%-26s %-6s %7s %7s  (min:s; CPU: the whole machine, with concurrent steps)\n' step result wall CPU
  awk -F '\t' -v wall="$SECONDS" -v cpu=$(($(cpu_seconds) - CPU_AT_START)) '
    function clock(seconds) { return sprintf("%d:%02d", seconds / 60, seconds % 60) }
    { printf "%-26s %-6s %7s %7s\n", $1, $2, clock($3), clock($4) }
    END { printf "%-26s %-6s %7s %7s\n", "total", "", clock(wall), clock(cpu) }' "$OUTBOXD_TIMINGS/steps"
  [[ -z "${CLOSING_NOTE:-}" ]] || printf '\n%s\n' "$CLOSING_NOTE"
}
