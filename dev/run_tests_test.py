"""Tests of run_tests.py, against a mock of a libtest binary."""

import subprocess
import sys
import tempfile
import unittest
from collections.abc import Sequence
from pathlib import Path

RUNNER = Path(__file__).with_name("run_tests.py")

# Records each run. A test's behaviour follows from its name.
BINARY = r"""#!/bin/sh
cd "$(dirname "$0")"
if [ "$1" = --list ]; then exec sed 's/$/: test/' tests; fi
echo "$2" >>runs
case "$2" in
  *fails_once) mkdir failed 2>/dev/null && echo "1 event is missing" && exit 101 ;;
  *exits_early) exit 0 ;;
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

    def run_tests(
        self, tests: Sequence[str], *arguments: str, first: str = "", bulk: str = "", any_postgres: str = "", on_request: str = ""
    ) -> subprocess.CompletedProcess[str]:
        binary, plan = self.folder / "binary", self.folder / "plan.ini"
        binary.write_text(BINARY)
        binary.chmod(0o755)
        plan.write_text(f"[first]\n{first}\n[bulk]\n{bulk}\n[any-postgres]\n{any_postgres}\n[on-request]\n{on_request}\n")
        (self.folder / "tests").write_text("".join(f"{test}\n" for test in tests))
        command = [sys.executable, str(RUNNER), "--plan", str(plan), "--jobs", "1", str(binary), *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def runs(self) -> list[str]:
        return (self.folder / "runs").read_text().split()

    def test_a_test_that_fails_once_fails_the_run_and_is_not_retried(self) -> None:
        run = self.run_tests(["loss::fails_once", "order::holds"])
        self.assertEqual(run.returncode, 1)
        self.assertEqual(self.runs(), ["loss::fails_once", "order::holds"])
        self.assertIn("1 event is missing", run.stdout)
        self.assertTrue(run.stdout.endswith("failed: loss::fails_once (exit status 101)\n1 passed, 1 failed\n"), run.stdout)

    def test_a_process_without_a_test_result_fails(self) -> None:
        run = self.run_tests(["a::exits_early"])
        self.assertEqual(run.returncode, 1)
        self.assertIn("ended without a test result", run.stdout)

    def test_a_test_that_hangs_times_out(self) -> None:
        run = self.run_tests(["a::hangs"], "--timeout", "0.2")
        self.assertEqual(run.returncode, 1)
        self.assertIn("a::hangs (timed out", run.stdout)

    def test_older_versions_skip_exact_paths_only(self) -> None:
        tests = ["logs::a", "logs_of::a", "poll::backlogs::a", "poll::logs::a", "x::one", "x::one_more"]
        run = self.run_tests(tests, "--version-dependent", any_postgres="logs\nx::one")
        self.assertEqual(run.returncode, 0, run.stderr)
        self.assertEqual(self.runs(), ["logs_of::a", "poll::backlogs::a", "poll::logs::a", "x::one_more"])

    def test_a_test_on_request_runs_only_if_a_filter_selects_it(self) -> None:
        for filters in [[], ["slow"]]:
            self.run_tests(["a::quick", "a::slow"], *filters, on_request="a::slow")
        self.assertEqual(self.runs(), ["a::quick", "a::slow"])

    def test_a_plan_entry_or_filter_that_names_no_test_is_an_error(self) -> None:
        for run in [self.run_tests(["a::b"], first="gone"), self.run_tests(["a::b"], "a::", "gone")]:
            self.assertEqual(run.returncode, 2)
            self.assertIn("'gone'", run.stderr)

    def test_a_run_without_tests_fails(self) -> None:
        self.assertEqual(self.run_tests(["a::b"], "--version-dependent", any_postgres="a").returncode, 1)

    def test_long_tests_start_first_and_run_once(self) -> None:
        self.run_tests(["a::short", "m::long", "z::longest"], first="z::longest\nm")
        self.assertEqual(self.runs(), ["z::longest", "m::long", "a::short"])

    def test_other_tests_overtake_a_bulk_test_that_has_to_wait(self) -> None:
        subprocess.run(["mkfifo", self.folder / "fifo"], check=True)
        run = self.run_tests(["bulk::a_reads", "bulk::b", "other::writes"], "--jobs", "2", "--bulk-jobs", "1", bulk="bulk")
        self.assertEqual(run.returncode, 0, run.stdout)
        self.assertEqual(self.runs()[-1], "bulk::b")


if __name__ == "__main__":
    unittest.main()
