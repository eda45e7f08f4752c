# Sourced by .ci/run and the test scripts: times their steps, and prints where the time went on exit.
# A nested script adds its steps to the outermost script's table.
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

# timed NAME COMMAND...: runs the command as a step and returns its exit status.
timed() {
  local started=$SECONDS cpu status=0 verdict=passed
  cpu="$(cpu_seconds)"
  echo "== $1"
  "${@:2}" || status=$? verdict=FAILED
  printf '%s\t%s\t%d\t%d\n' "$1" "$verdict" $((SECONDS - started)) $(($(cpu_seconds) - cpu)) >>"$OUTBOXD_TIMINGS/steps"
  return "$status"
}

# print_costliest COUNT DEPTH FILE: the tests with the most CPU time, grouped by the first DEPTH parts of their paths.
print_costliest() {
  awk -F '\t' -v depth="$2" '
    {
      parts = split($4, path, "::"); name = path[1]
      for (i = 2; i <= depth && i <= parts; i++) name = name "::" path[i]
      tests[name]++; wall[name] += $1; own[name] += $2; servers[name] += $3
    }
    END { for (name in tests) printf "%7.0f %7.0f %7.0f %5d  %s\n", own[name] + servers[name], servers[name], wall[name], tests[name], name }
  ' "$3" | LC_ALL=C sort -rn | sed -n "1,$1p"
}

print_timings() {
  local file
  for file in "$OUTBOXD_TIMINGS"/*.tests; do
    [[ -e "$file" ]] || continue
    printf '\n%s: seconds per module; CPU includes the servers\n' "$(basename "$file" .tests)"
    printf '%7s %7s %7s %5s\n' CPU servers wall tests
    print_costliest 99 1 "$file"
    echo 'The costliest submodules:'
    print_costliest 10 2 "$file"
    echo 'The costliest tests:'
    print_costliest 5 99 "$file"
  done
  [[ -e "$OUTBOXD_TIMINGS/steps" ]] || return 0
  printf '\n%-26s %-6s %7s %7s  (min:s; CPU: the whole machine, with concurrent steps)\n' step result wall CPU
  awk -F '\t' -v wall="$SECONDS" -v cpu=$(($(cpu_seconds) - CPU_AT_START)) '
    function clock(seconds) { return sprintf("%d:%02d", seconds / 60, seconds % 60) }
    { printf "%-26s %-6s %7s %7s\n", $1, $2, clock($3), clock($4) }
    END { printf "%-26s %-6s %7s %7s\n", "total", "", clock(wall), clock(cpu) }' "$OUTBOXD_TIMINGS/steps"
}
