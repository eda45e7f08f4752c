"""Runs a Rust test binary with one process per test. dev/it passes it to Cargo as the runner.

On stable Rust, libtest cannot order tests, limit concurrency by category, or time them.
tests/it/plan.ini specifies which tests start first, which are CPU-bound, and which do not depend on the
PostgreSQL version. Every test runs once; failures are not retried.
"""

import argparse
import configparser
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass
from pathlib import Path

# Tests also wait for servers and timers. This many keep a core busy; more only add contention.
TESTS_PER_CORE = 3
# Each test can bring a Kafka broker of up to 512 MB.
MAX_TESTS = 12
TIMEOUT_SECONDS = 900


class UsageError(Exception):
    """The plan or a filter names no test."""


@dataclass(frozen=True)
class Plan:
    """The sections of the plan, each expanded to test names."""

    first: list[str]
    bulk: frozenset[str]
    any_postgres: frozenset[str]
    on_request: frozenset[str]


@dataclass(frozen=True)
class Result:
    """The outcome of one test. `failure` is None if it passed."""

    name: str
    failure: str | None
    seconds: float
    cpu_seconds: float
    output: str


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
        bulk=frozenset(expand(sections["bulk"], tests)),
        any_postgres=frozenset(expand(sections["any-postgres"], tests)),
        on_request=frozenset(expand(sections["on-request"], tests)),
    )


def select(tests: list[str], plan: Plan, filters: list[str], version_dependent: bool) -> list[str]:
    """The tests to run, in the order in which they start."""
    if version_dependent:
        tests = [test for test in tests if test not in plan.any_postgres]
    for text in filters:
        if not any(text in test for test in tests):
            raise UsageError(f"no test has '{text}' in its name; `make it T=--list` prints all names")
    chosen = {test for test in tests if any(text in test for text in filters)} if filters else set(tests) - plan.on_request
    return [test for test in dict.fromkeys(plan.first + tests) if test in chosen]


def run_test(binary: str, name: str, timeout: float) -> Result:
    started = time.monotonic()
    # A file, because a server that outlives the test would keep a pipe open.
    with tempfile.TemporaryFile() as log:
        command = [binary, "--exact", name, "--include-ignored", "--nocapture"]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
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
    elif "test result: ok. 1 passed" not in output:
        failure = "the process ended without a test result"
    return Result(name, failure, seconds, usage.ru_utime + usage.ru_stime, output)


def run_all(binary: str, tests: list[str], bulk: frozenset[str], jobs: int, bulk_jobs: int, timeout: float) -> Iterator[Result]:
    """Runs at most `jobs` tests at a time, at most `bulk_jobs` of them from `bulk`."""
    pending = list(tests)
    running: dict[Future[Result], str] = {}
    with ThreadPoolExecutor(jobs) as pool:
        while pending or running:
            for name in list(pending):
                if len(running) == jobs:
                    break
                if name not in bulk or sum(other in bulk for other in running.values()) < bulk_jobs:
                    pending.remove(name)
                    running[pool.submit(run_test, binary, name, timeout)] = name
            for finished in wait(running, return_when=FIRST_COMPLETED).done:
                del running[finished]
                yield finished.result()


def parse_arguments() -> argparse.Namespace:
    cores = len(os.sched_getaffinity(0))
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("filters", nargs="*", help="run the tests whose names contain one of these")
    parser.add_argument("--plan", type=Path, required=True)
    parser.add_argument("--version-dependent", action="store_true", help="skip the tests under [any-postgres]")
    parser.add_argument("--jobs", type=int, default=min(cores * TESTS_PER_CORE, MAX_TESTS))
    parser.add_argument("--bulk-jobs", type=int, default=cores)
    parser.add_argument("--timeout", type=float, default=TIMEOUT_SECONDS, help="seconds per test")
    parser.add_argument("--show-output", action="store_true", help="also print the output of tests that pass")
    parser.add_argument("--list", action="store_true", help="print the selected tests and run nothing")
    parser.add_argument("--timings", type=Path, help="append wall seconds, CPU seconds and name of each test to this file")
    return parser.parse_intermixed_args()


def main() -> int:
    arguments = parse_arguments()
    tests = list_tests(arguments.binary)
    try:
        plan = read_plan(arguments.plan, tests)
        tests = select(tests, plan, arguments.filters, arguments.version_dependent)
    except UsageError as error:
        print(f"run_tests: {error}", file=sys.stderr)
        return 2
    if arguments.list:
        print(*tests, sep="\n")
        return 0
    results = []
    for result in run_all(arguments.binary, tests, plan.bulk, arguments.jobs, arguments.bulk_jobs, arguments.timeout):
        results.append(result)
        print(f"{'FAILED' if result.failure else 'ok':6} {result.seconds:6.1f} s  {result.name}", flush=True)
        if result.failure or arguments.show_output:
            print(result.output, flush=True)
    if arguments.timings:
        with arguments.timings.open("a") as file:
            file.writelines(f"{result.seconds:.1f}\t{result.cpu_seconds:.1f}\t{result.name}\n" for result in results)
    failed = [result for result in results if result.failure]
    for result in failed:
        print(f"failed: {result.name} ({result.failure})")
    print(f"{len(results) - len(failed)} passed, {len(failed)} failed")
    return 1 if failed or not results else 0


if __name__ == "__main__":
    sys.exit(main())
