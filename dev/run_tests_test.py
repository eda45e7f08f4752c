"""Tests of run_tests.py, against a mock of a libtest binary."""

import os
import subprocess
import sys
import tempfile
import unittest
from collections import deque
from collections.abc import Sequence
from pathlib import Path

from run_tests import Queue
from server_cpu import ServerCpu

SECTIONS = ["first", "weights", "waiting", "stress", "every_postgres", "frequent_checks", "on_request"]
RUNNER = Path(__file__).with_name("run_tests.py")

# Records each run. A test's behaviour follows from its name.
BINARY = r"""#!/bin/sh
cd "$(dirname "$0")"
if [ "$1" = --list ]; then exec sed 's/$/: test/' tests; fi
echo "$2" >>runs
case "$2" in
  *fails_once) mkdir failed 2>/dev/null && echo "1 event is missing" && exit 101 ;;
  *exits_early) exit 0 ;;
  *skips) echo "SKIPPED: requires PostgreSQL 99" ;;
  *needs_checks) [ -z "$OUTBOXD_TEST_RARE_CHECKS" ] || exit 101 ;;
  *hangs) mkfifo never && read -r _ <never ;;
  # Opening a FIFO blocks until the other end is opened, so these pass only if they run at the same time.
  *writes) echo >fifo ;;
  *reads) read -r _ <fifo ;;
esac
echo "test result: ok. 1 passed; 0 failed"
"""


class RunnerTest(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def run_tests(self, tests: Sequence[str], *arguments: str, **sections: str) -> subprocess.CompletedProcess[str]:
        binary, plan = self.folder / "binary", self.folder / "plan.ini"
        binary.write_text(BINARY)
        binary.chmod(0o755)
        plan.write_text("".join(f"[{name.replace('_', '-')}]\n{sections.get(name, '')}\n" for name in SECTIONS))
        (self.folder / "tests").write_text("".join(f"{test}\n" for test in tests))
        command = [sys.executable, "-B", str(RUNNER), "--plan", str(plan), "--jobs", "1", str(binary), *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def runs(self) -> list[str]:
        return (self.folder / "runs").read_text().split()

    def test_a_test_that_fails_once_fails_the_run_and_is_not_retried(self) -> None:
        run = self.run_tests(["loss::fails_once", "order::holds"])
        self.assertEqual(run.returncode, 1)
        self.assertEqual(self.runs(), ["loss::fails_once", "order::holds"])
        self.assertIn("1 event is missing", run.stdout)
        self.assertTrue(run.stdout.endswith("failed: loss::fails_once (exit status 101)\n1 passed, 1 failed, 0 skipped\n"), run.stdout)

    def test_a_process_without_a_test_result_fails(self) -> None:
        run = self.run_tests(["a::exits_early"])
        self.assertEqual(run.returncode, 1)
        self.assertIn("ended without a test result", run.stdout)

    def test_a_test_that_hangs_times_out(self) -> None:
        run = self.run_tests(["a::hangs"], "--timeout", "0.2")
        self.assertEqual(run.returncode, 1)
        self.assertIn("a::hangs (timed out", run.stdout)

    def test_older_versions_run_exact_paths_only(self) -> None:
        tests = ["logs::a", "logs_of::a", "poll::backlogs::a", "poll::logs::a", "x::one", "x::one_more"]
        run = self.run_tests(tests, "--group", "every-postgres", every_postgres="logs\nx::one")
        self.assertEqual(run.returncode, 0, run.stderr)
        self.assertEqual(self.runs(), ["logs::a", "x::one"])

    def test_a_test_on_request_runs_only_if_a_filter_selects_it(self) -> None:
        for filters in [[], ["slow"]]:
            self.run_tests(["a::quick", "a::slow"], *filters, on_request="a::slow")
        self.assertEqual(self.runs(), ["a::quick", "a::slow"])

    def test_a_plan_entry_or_filter_that_names_no_test_is_an_error(self) -> None:
        for run in [self.run_tests(["a::b"], first="gone"), self.run_tests(["a::b"], "a::", "gone")]:
            self.assertEqual(run.returncode, 2)
            self.assertIn("'gone'", run.stderr)

    def test_a_run_without_tests_fails(self) -> None:
        self.assertEqual(self.run_tests(["a::b"], "--group", "stress").returncode, 1)

    def test_long_tests_start_first_and_run_once(self) -> None:
        self.run_tests(["a::short", "m::long", "z::longest"], first="z::longest\nm")
        self.assertEqual(self.runs(), ["z::longest", "m::long", "a::short"])

    def test_a_test_that_does_not_apply_is_skipped_and_not_passed(self) -> None:
        run = self.run_tests(["a::holds", "a::skips"])
        self.assertEqual(run.returncode, 0)
        self.assertTrue(run.stdout.endswith("a::skips (requires PostgreSQL 99)\n1 passed, 0 failed, 1 skipped\n"), run.stdout)

    def test_each_test_is_in_one_level(self) -> None:
        for group in ["functional", "stress", "on-request"]:
            self.run_tests(["a::long", "a::kills", "b::quick"], "--group", group, stress="a", on_request="a::long")
        self.assertEqual(self.runs(), ["b::quick", "a::kills", "a::long"])

    def test_stress_tests_start_after_all_others(self) -> None:
        self.run_tests(["a::kills", "b::x", "b::y"], "::", "--jobs", "6", stress="a", first="a")
        self.assertEqual(self.runs()[2], "a::kills")

    def test_only_listed_tests_have_frequent_checks(self) -> None:
        run = self.run_tests(["a::needs_checks", "b::needs_checks"], frequent_checks="a")
        self.assertIn("failed: b::needs_checks (exit status 101)\n1 passed", run.stdout)

    def test_a_waiting_test_runs_beside_a_full_queue(self) -> None:
        os.mkfifo(self.folder / "fifo")
        run = self.run_tests(["a::reads", "b::writes"], "--jobs", "2", "--timeout", "60", weights="a = 2", waiting="b")
        self.assertEqual(run.returncode, 0, run.stdout)

    def test_weights_limit_concurrency_and_never_block_a_test(self) -> None:
        queue = Queue(deque(["two", "a", "b", "nine", "c"]), 3, {"two": 2, "nine": 9})
        for expected in [["two", "a"], ["b"], ["nine"], ["c"]]:
            self.assertEqual(list(queue.take_startable()), expected)
            queue.running.clear()

    def test_an_idle_core_starts_one_further_test_up_to_a_limit(self) -> None:
        queue = Queue(deque("abcde"), 2, {}, capacity_when_idle=4)
        for has_idle_core, expected in [(True, "ab"), (False, ""), (True, "c"), (True, "d"), (True, "")]:
            self.assertEqual("".join(queue.take_startable(has_idle_core)), expected)

    def test_a_server_is_charged_to_its_owner_or_else_to_all_running_tests(self) -> None:
        owned, shared = ServerCpu(self.folder), ServerCpu(self.folder)
        (self.folder / "kafka").mkdir()
        (self.folder / "kafka/pid").write_text(str(os.getpid()))
        shared.sample(["a", "b"])
        (self.folder / "kafka/owner").write_text("b")
        owned.sample(["a", "b"])
        self.assertTrue(0 < shared.by_test["a"] == shared.by_test["b"] < owned.by_test["b"])
        self.assertEqual(owned.by_test["a"], 0)


if __name__ == "__main__":
    unittest.main()
