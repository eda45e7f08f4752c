# Sourced by .ci/run and dev/test: times their steps, and prints the steps and the slowest tests on exit.
# A nested script adds its steps to the outermost script's table.
# shellcheck shell=bash

if [[ -z "${OUTBOXD_TIMINGS:-}" ]]; then
  OUTBOXD_TIMINGS="$(mktemp -d)"
  export OUTBOXD_TIMINGS
  trap 'print_timings; rm -r "$OUTBOXD_TIMINGS"' EXIT
fi

# cpu_seconds: busy time of the whole machine. The shell's own accounting would miss the servers,
# which run as daemons.
cpu_seconds() {
  awk -v ticks="$(getconf CLK_TCK)" '$1 == "cpu" { printf "%d", ($2 + $3 + $4 + $7 + $8) / ticks }' /proc/stat
}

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
  local tests=("$OUTBOXD_TIMINGS"/*.tests)
  if [[ -e "${tests[0]}" ]]; then
    printf '\nThe 20 slowest tests (CPU: the test and outboxd, without the servers)\n%8s %8s  %s\n' wall CPU test
    awk -F '\t' '{ run = FILENAME; gsub(/^.*\/|\.tests$/, "", run); printf "%6.1f s %6.1f s  %s (%s)\n", $1, $2, $3, run }' "${tests[@]}" |
      LC_ALL=C sort -rn | sed -n 1,20p
  fi
  [[ -e "$OUTBOXD_TIMINGS/steps" ]] || return 0
  printf '\n%-26s %-6s %7s %7s  (min:s; CPU: the whole machine)\n' step result wall CPU
  awk -F '\t' '
    function clock(seconds) { return sprintf("%d:%02d", seconds / 60, seconds % 60) }
    { printf "%-26s %-6s %7s %7s\n", $1, $2, clock($3), clock($4); wall += $3; cpu += $4 }
    END { printf "%-26s %-6s %7s %7s\n", "total", "", clock(wall), clock(cpu) }' "$OUTBOXD_TIMINGS/steps"
}
