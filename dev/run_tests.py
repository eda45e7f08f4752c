"""Runs a Rust test binary with one process per test. dev/it passes it to Cargo as the runner.

On stable Rust, libtest cannot order tests, limit concurrency by category, or time them.
tests/it/plan.ini assigns the tests to levels and schedules them. Every test runs once; failures are not retried.
"""

import argparse
import configparser
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from pathlib import Path

from server_cpu import TICKS_PER_SECOND, ServerCpu

# A test polls and runs timers for as long as it lasts, so tests that compete for a core cost more CPU time.
# More than this many start only while a core is idle.
TESTS_PER_CORE = 2
# Each test can bring a Kafka broker of up to 512 MB.
MAX_TESTS = 12
TIMEOUT_SECONDS = 900
SAMPLE_SECONDS = 1
IDLE_CHECK_SECONDS = 0.2
# The share of one core that must be unused for a further test to start.
MIN_IDLE_SHARE = 0.25


class UsageError(Exception):
    """The plan or a filter names no test."""


@dataclass(frozen=True)
class Plan:
    """The sections of the plan, each expanded to test names."""

    first: list[str]
    weights: dict[str, int]
    waiting: frozenset[str]
    stress: frozenset[str]
    every_postgres: frozenset[str]
    frequent_checks: frozenset[str]
    on_request: frozenset[str]


@dataclass(frozen=True)
class Result:
    """The outcome of one test. It has passed if it has neither a `failure` nor a `skip_reason`."""

    name: str
    failure: str | None
    skip_reason: str | None
    seconds: float
    cpu_seconds: float
    output: str


@dataclass
class Queue:
    """Tests that start in order, while the sum of their weights fits the capacity."""

    pending: deque[str]
    capacity: int
    weights: dict[str, int]
    # The capacity for one further test, each time a core is found idle.
    capacity_when_idle: int = 0
    running: set[str] = field(default_factory=set)

    def take_startable(self, has_idle_core: bool = False) -> Iterator[str]:
        while self.pending:
            weight = sum(self.weights.get(name, 1) for name in [*self.running, self.pending[0]])
            if self.running and weight > max(self.capacity, self.capacity_when_idle if has_idle_core else 0):
                return
            has_idle_core = False
            self.running.add(self.pending[0])
            yield self.pending.popleft()


class IdleCheck:
    """Tells whether this process's cores had time to spare since the previous check."""

    def __init__(self) -> None:
        self.cores = {f"cpu{core}" for core in os.sched_getaffinity(0)}
        self.checked_at, self.idle_seconds = time.monotonic(), self.read_idle_seconds()

    def read_idle_seconds(self) -> float:
        rows = map(str.split, Path("/proc/stat").read_text().splitlines())
        # The columns are user, nice, system, idle and iowait.
        return sum(int(row[4]) + int(row[5]) for row in rows if row[0] in self.cores) / TICKS_PER_SECOND

    def has_idle_core(self) -> bool:
        elapsed = time.monotonic() - self.checked_at
        if elapsed < IDLE_CHECK_SECONDS:
            return False
        before = self.idle_seconds
        self.checked_at, self.idle_seconds = time.monotonic(), self.read_idle_seconds()
        return self.idle_seconds - before >= elapsed * MIN_IDLE_SHARE


def list_tests(binary: str) -> list[str]:
    listing = subprocess.run([binary, "--list"], check=True, stdout=subprocess.PIPE, text=True).stdout
    return [line.removesuffix(": test") for line in listing.splitlines() if line.endswith(": test")]


def expand(entries: Iterable[str], tests: list[str]) -> list[str]:
    """The tests that the entries name. An entry is the full path of a test or of a module."""
    named = []
    for entry in entries:
        found = [test for test in tests if test == entry or test.startswith(f"{entry}::")]
        if not found:
            raise UsageError(f"the plan lists '{entry}', which is neither a test nor a module; correct or remove that line")
        named += found
    return named


def read_plan(path: Path, tests: list[str]) -> Plan:
    sections = configparser.ConfigParser(allow_no_value=True, delimiters=("=",))
    sections.read_string(path.read_text(), source=str(path))
    return Plan(
        first=expand(sections["first"], tests),
        weights={test: int(weight) for entry, weight in sections["weights"].items() for test in expand([entry], tests)},
        waiting=frozenset(expand(sections["waiting"], tests)),
        stress=frozenset(expand(sections["stress"], tests)),
        every_postgres=frozenset(expand(sections["every-postgres"], tests)),
        frequent_checks=frozenset(expand(sections["frequent-checks"], tests)),
        on_request=frozenset(expand(sections["on-request"], tests)),
    )


def select(tests: list[str], plan: Plan, filters: list[str], group: str | None) -> list[str]:
    """The tests to run, in the order in which they start. Without a group, a filter selects from all tests."""
    groups = {
        "functional": set(tests) - plan.stress - plan.on_request,
        "stress": plan.stress - plan.on_request,
        "every-postgres": plan.every_postgres,
        "on-request": plan.on_request,
    }
    chosen = set(tests) if filters and not group else groups[group or "functional"]
    for text in filters:
        if not any(text in test for test in chosen):
            raise UsageError(f"no {group or 'integration'} test has '{text}' in its name; `dev/it --list ::` prints all names")
    return [test for test in dict.fromkeys(plan.first + tests) if test in chosen and any(text in test for text in filters or [""])]


def schedule(tests: list[str], plan: Plan, fixed_jobs: int | None) -> list[list[Queue]]:
    """The phases of a run, each with its concurrent queues."""

    def queue(names: Iterable[str], capacity: int, capacity_when_idle: int = 0) -> Queue:
        return Queue(deque(sorted(set(names) & set(tests), key=tests.index)), capacity, plan.weights, capacity_when_idle)

    jobs = fixed_jobs or min(len(os.sched_getaffinity(0)) * TESTS_PER_CORE, MAX_TESTS)
    waiting = plan.waiting - plan.stress if jobs > 1 else frozenset()
    return [
        [queue(set(tests) - waiting - plan.stress, jobs, fixed_jobs or MAX_TESTS), queue(waiting, jobs // 2 + 1)],
        [queue(plan.stress, jobs // TESTS_PER_CORE)],
    ]


def run_test(binary: str, name: str, plan: Plan, timeout: float) -> Result:
    environment = os.environ | {"OUTBOXD_TEST_NAME": name}
    if name not in plan.frequent_checks:
        environment["OUTBOXD_TEST_RARE_CHECKS"] = "1"
    started = time.monotonic()
    # A file, because a server that outlives the test would keep a pipe open.
    with tempfile.TemporaryFile() as log:
        command = [binary, "--exact", name, "--include-ignored", "--nocapture"]
        process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        watchdog = threading.Timer(timeout, os.kill, (process.pid, signal.SIGKILL))
        watchdog.start()
        _, status, usage = os.wait4(process.pid, 0)
        watchdog.cancel()
        process.returncode = os.waitstatus_to_exitcode(status)
        log.seek(0)
        output = log.read().decode(errors="replace")
    seconds = time.monotonic() - started
    failure = None
    if seconds >= timeout:
        failure = f"timed out after {timeout:.0f} s"
    elif process.returncode != 0:
        failure = f"exit status {process.returncode}"
    elif not re.search(r"test result: ok\. 1 passed|^SKIPPED: ", output, re.MULTILINE):
        failure = "the process ended without a test result"
    skipped = None if failure else re.search(r"^SKIPPED: (.+)", output, re.MULTILINE)
    return Result(name, failure, skipped[1] if skipped else None, seconds, usage.ru_utime + usage.ru_stime, output)


def run_phase(queues: list[Queue], run: Callable[[str], Result], servers: ServerCpu) -> Iterator[Result]:
    running: dict[Future[Result], Queue] = {}
    idle_check, sampled_at = IdleCheck(), time.monotonic()
    with ThreadPoolExecutor(sum(max(queue.capacity, queue.capacity_when_idle, 1) for queue in queues)) as pool:
        while running or any(queue.pending for queue in queues):
            has_idle_core = idle_check.has_idle_core()
            running |= {pool.submit(run, name): queue for queue in queues for name in queue.take_startable(has_idle_core)}
            finished = wait(running, IDLE_CHECK_SECONDS, FIRST_COMPLETED).done
            if finished or time.monotonic() - sampled_at >= SAMPLE_SECONDS:
                servers.sample([name for queue in queues for name in queue.running])
                sampled_at = time.monotonic()
            for future in finished:
                running.pop(future).running.remove(future.result().name)
                yield future.result()


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("filters", nargs="*", help="run the tests whose names contain one of these")
    parser.add_argument("--plan", type=Path, required=True)
    parser.add_argument("--group", choices=["functional", "stress", "every-postgres", "on-request"])
    parser.add_argument("--jobs", type=int, help="a fixed number of concurrent tests")
    parser.add_argument("--timeout", type=float, default=TIMEOUT_SECONDS, help="seconds per test")
    parser.add_argument("--show-output", action="store_true", help="also print the output of tests that pass")
    parser.add_argument("--list", action="store_true", help="print the selected tests and run nothing")
    parser.add_argument("--timings", type=Path, help="append each test's wall, CPU and server CPU seconds and name to this file")
    return parser.parse_intermixed_args()


def main() -> int:
    arguments = parse_arguments()
    tests = list_tests(arguments.binary)
    try:
        plan = read_plan(arguments.plan, tests)
        tests = select(tests, plan, arguments.filters, arguments.group)
    except UsageError as error:
        print(f"run_tests: {error}", file=sys.stderr)
        return 2
    if arguments.list:
        print(*tests, sep="\n")
        return 0
    results = []
    directory = os.environ.get("OUTBOXD_TEST_DIR")
    servers = ServerCpu(Path(directory) if directory else None)
    for queues in schedule(tests, plan, arguments.jobs):
        for result in run_phase(queues, lambda name: run_test(arguments.binary, name, plan, arguments.timeout), servers):
            results.append(result)
            verdict = "FAILED" if result.failure else "skipped" if result.skip_reason else "ok"
            print(f"{verdict:7} {result.seconds:6.1f} s  {result.name}", flush=True)
            if result.failure or arguments.show_output:
                print(result.output, flush=True)
    if arguments.timings:
        with arguments.timings.open("a") as file:
            file.writelines(f"{it.seconds:.2f}\t{it.cpu_seconds:.2f}\t{servers.by_test[it.name]:.2f}\t{it.name}\n" for it in results)
    skipped = [result for result in results if result.skip_reason]
    for result in skipped:
        print(f"skipped: {result.name} ({result.skip_reason})")
    failed = [result for result in results if result.failure]
    for result in failed:
        print(f"failed: {result.name} ({result.failure})")
    print(f"{len(results) - len(failed) - len(skipped)} passed, {len(failed)} failed, {len(skipped)} skipped")
    return 1 if failed or not results else 0


if __name__ == "__main__":
    sys.exit(main())
